// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"sync"

	"github.com/tikv/client-go/v2/config"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/txnkv/transaction"
)

// `serve` executes each line of stdin as a call on a transactional client, and writes one response line to
// stdout. Calls run concurrently, so the caller must await a response to order them. It exits on EOF.

// A call. `op` determines which fields apply. Keys and values are hex, timestamps decimal.
type remoteCall struct {
	ID          int      `json:"id"`
	Op          string   `json:"op"`
	Txn         string   `json:"txn"`
	Pessimistic bool     `json:"pessimistic"`
	Commit      string   `json:"commit"`
	Causal      bool     `json:"causal"`
	Pipelined   bool     `json:"pipelined"`
	NoResolve   bool     `json:"noResolve"`
	Strict      bool     `json:"strict"`
	Ts          string   `json:"ts"`
	Keys        []string `json:"keys"`
	Value       string   `json:"value"`
	Start       string   `json:"start"`
	End         string   `json:"end"`
	Limit       int      `json:"limit"`
	Reverse     bool     `json:"reverse"`
	KeysOnly    bool     `json:"keysOnly"`
	WaitMs      int64    `json:"waitMs"`
	OnlyIfFound bool     `json:"onlyIfExists"`
	Exists      bool     `json:"exists"`
	Step        string   `json:"step"`
}

type server struct {
	client *txnkv.Client
	mutex  sync.Mutex
	txns   map[string]*openTxn
}

// openTxn is a transaction and the commit protocol that it used.
type openTxn struct {
	*transaction.KVTxn
	path string
}

func runServe(s *settings) {
	config.UpdateGlobal(func(conf *config.Config) { conf.Security = s.security() })
	client, err := txnkv.NewClient(strings.Split(s.pd, ","), txnkv.WithAPIVersion(s.version()), txnkv.WithKeyspace(s.keyspace))
	if err != nil {
		fmt.Fprintln(os.Stderr, "cannot connect:", err)
		os.Exit(1)
	}
	defer client.Close()
	server := &server{client: client, txns: map[string]*openTxn{}}
	emit(map[string]any{"ready": true})
	lines := bufio.NewScanner(os.Stdin)
	lines.Buffer(nil, 64<<20)
	var running sync.WaitGroup
	for lines.Scan() {
		var call remoteCall
		if err := json.Unmarshal(lines.Bytes(), &call); err != nil {
			fmt.Fprintln(os.Stderr, "cannot read a call:", err)
			os.Exit(2)
		}
		running.Add(1)
		go func() {
			defer running.Done()
			server.handle(&call)
		}()
	}
	running.Wait()
}

// handle executes a call and emits its result or error.
func (s *server) handle(call *remoteCall) {
	defer func() {
		if thrown := recover(); thrown != nil {
			emit(map[string]any{"id": call.ID, "error": map[string]any{
				"kind": "panic", "message": fmt.Sprintf("%v\n%s", thrown, debug.Stack()),
			}})
		}
	}()
	// Never canceled: client-go rolls back locks asynchronously on the caller's context.
	ctx := context.Background()
	perform, known := remoteOps[call.Op]
	if !known {
		panic("unknown call " + call.Op)
	}
	result, err := perform(s, ctx, call)
	if err != nil {
		emit(map[string]any{"id": call.ID, "error": describe(err)})
	} else {
		emit(map[string]any{"id": call.ID, "result": result})
	}
}

func (s *server) open(name string) *openTxn {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	txn := s.txns[name]
	if txn == nil {
		panic("unknown transaction " + name)
	}
	return txn
}

func (s *server) keep(name string, txn *openTxn) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.txns[name] = txn
}

// describe maps a client-go error to this client's error kind and details (docs/errors.md).
func describe(err error) map[string]any {
	details := map[string]any{"kind": kindOf(err), "message": err.Error()}
	var conflict *tikverr.ErrWriteConflict
	var deadlock *tikverr.ErrDeadlock
	switch {
	case errors.As(err, &conflict):
		details["reason"] = conflict.GetReason().String()
	case errors.As(err, &deadlock):
		details["lockTs"] = decimal(deadlock.GetLockTs())
		details["isRetryable"] = deadlock.IsRetryable
		chain := [][]string{}
		for _, wait := range deadlock.GetWaitChain() {
			chain = append(chain, []string{decimal(wait.GetTxn()), decimal(wait.GetWaitForTxn())})
		}
		details["waitChain"] = chain
	}
	return details
}

func kindOf(err error) string {
	var (
		latch     *tikverr.ErrWriteConflictInLatch
		conflict  *tikverr.ErrWriteConflict
		exists    *tikverr.ErrKeyExist
		deadlock  *tikverr.ErrDeadlock
		assertion *tikverr.ErrAssertionFailed
		collected *tikverr.ErrGCTooEarly
		retryable *tikverr.ErrRetryable
		entry     *tikverr.ErrEntryTooLarge
		key       *tikverr.ErrKeyTooLarge
	)
	switch {
	case errors.Is(err, tikverr.ErrResultUndetermined):
		return "undetermined"
	case errors.As(err, &conflict), errors.As(err, &latch):
		return "write-conflict"
	case errors.As(err, &exists):
		return "key-exists"
	case errors.As(err, &deadlock):
		return "deadlock"
	case errors.As(err, &assertion):
		return "assertion-failed"
	case errors.As(err, &collected):
		return "snapshot-too-old"
	case errors.Is(err, tikverr.ErrLockAcquireFailAndNoWaitSet), errors.Is(err, tikverr.ErrLockWaitTimeout):
		return "lock-wait-timeout"
	case errors.Is(err, tikverr.ErrInvalidTxn):
		return "misuse"
	case errors.As(err, &entry), errors.As(err, &key):
		return "too-large"
	// client-go has no dedicated types for these.
	case errors.As(err, &retryable), strings.Contains(err.Error(), "PessimisticLockNotFound"),
		strings.Contains(err.Error(), "not found"):
		return "txn-aborted"
	}
	return "other"
}
