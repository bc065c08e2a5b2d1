// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/tikv/pd/client/opt"
)

var (
	outMutex  sync.Mutex
	out       = json.NewEncoder(os.Stdout)
	control   sync.Mutex
	responses = bufio.NewScanner(os.Stdin)
)

func emit(line any) {
	outMutex.Lock()
	defer outMutex.Unlock()
	if err := out.Encode(line); err != nil {
		os.Exit(3) // the parent process has exited
	}
}

type controlResponse struct {
	OK          bool   `json:"ok"`
	Unsupported bool   `json:"unsupported"`
	Error       string `json:"error"`
}

// errUnsupported skips the case: the cluster's controller cannot make the requested change.
var errUnsupported = errors.New("not supported by this cluster")

// request sends a cluster change to the parent process and waits until it is applied.
func (t *caseRun) request(what string, arguments map[string]any) error {
	if t.settings.control == "pd" {
		return fmt.Errorf("%s: %w", what, errUnsupported)
	}
	control.Lock()
	defer control.Unlock()
	request := map[string]any{"do": what}
	for name, value := range arguments {
		request[name] = value
	}
	emit(request)
	if !responses.Scan() {
		return fmt.Errorf("cannot %s: the driver closed the standard input", what)
	}
	var response controlResponse
	if err := json.Unmarshal(responses.Bytes(), &response); err != nil {
		return err
	}
	if response.Unsupported {
		return fmt.Errorf("%s: %w", what, errUnsupported)
	}
	if !response.OK {
		return fmt.Errorf("cannot %s: %s", what, response.Error)
	}
	return nil
}

// Keys are given without the keyspace prefix.

func (t *caseRun) requestSplit(keys ...[]byte) error {
	if t.settings.control == "pd" {
		return t.splitByPD(keys)
	}
	texts := make([]string, len(keys))
	for i, key := range keys {
		texts[i] = hex.EncodeToString(key)
	}
	return t.request("split", map[string]any{"keys": texts})
}

// splitByPD skips existing boundaries, where SplitRegions blocks for seconds and then fails.
func (t *caseRun) splitByPD(keys [][]byte) error {
	client := t.connect().GetPDClient()
	var missing [][]byte
	for _, key := range keys {
		region, err := client.GetRegion(t.ctx, key)
		if err != nil {
			return err
		}
		if !bytes.Equal(region.Meta.GetStartKey(), key) {
			missing = append(missing, key)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	response, err := client.SplitRegions(t.ctx, missing, opt.WithRetry(10))
	if err != nil || response.GetFinishedPercentage() == 100 {
		return err
	}
	return fmt.Errorf("cannot split: PD finished %d %%", response.GetFinishedPercentage())
}

func (t *caseRun) requestMoveLeader(key []byte) error {
	return t.request("moveLeader", map[string]any{"key": hex.EncodeToString(key)})
}

func (t *caseRun) requestMerge(key []byte) error {
	return t.request("merge", map[string]any{"key": hex.EncodeToString(key)})
}

// requestReaddress gives a store a new address, as when a pod is replaced.
func (t *caseRun) requestReaddress(storeID uint64) error {
	return t.request("readdress", map[string]any{"store": storeID})
}

func (t *caseRun) requestStop(storeID uint64) error {
	return t.request("stopStore", map[string]any{"store": storeID})
}

func (t *caseRun) requestStart(storeID uint64) error {
	return t.request("startStore", map[string]any{"store": storeID})
}

func (t *caseRun) requestMovePdLeader() error { return t.request("movePdLeader", nil) }
