// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tikv/client-go/v2/rawkv"
	pd "github.com/tikv/pd/client"
	"github.com/tikv/pd/client/opt"
)

// Topology changes that make a client's region cache stale.
func changeCases() []testCase {
	return []testCase{
		{"[RAW-024] every key is found after cached regions split", everyAPI, func(t *caseRun) {
			client, keys := t.cached(30)
			t.must("split", t.requestSplit(keys[5], keys[10], keys[20]))
			t.assertContent(client, keys)
			t.must("Put after a split", client.Put(t.ctx, keys[21], []byte("new")))
			value, err := client.Get(t.ctx, keys[21])
			t.must("Get", err)
			t.equal("Get", value, []byte("new"))
		}},
		{"[RAW-024] every key is found after leader transfers", everyAPI, func(t *caseRun) {
			client, keys := t.cached(10)
			for range 4 {
				t.must("move the leader", t.requestMoveLeader(keys[0]))
				t.assertContent(client, keys)
			}
		}},
		{"[RAW-024] every key is found after a merge", everyAPI, func(t *caseRun) {
			client, keys := t.cached(20)
			t.must("split", t.requestSplit(keys[10]))
			t.assertContent(client, keys)
			t.must("merge", t.requestMerge(keys[10]))
			t.assertContent(client, keys)
		}},
		{"[RAW-024] every key is found after stores change their addresses", everyAPI, func(t *caseRun) {
			client, keys := t.cached(10)
			for _, store := range t.storeIDs() {
				t.must("readdress", t.requestReaddress(store))
				t.assertContent(client, keys)
			}
		}},
		{"[RAW-024] every key is found while a store is down and after it restarts", everyAPI, func(t *caseRun) {
			client, keys := t.cached(10)
			for _, store := range t.storeIDs() {
				t.must("stop", t.requestStop(store))
				t.assertContent(client, keys)
				t.must("start", t.requestStart(store))
				t.assertContent(client, keys)
			}
		}},
		{"[PD-008] timestamps keep increasing after a PD leader transfer", everyAPI, func(t *caseRun) {
			client := t.connectPD()
			before, err := timestamp(t.ctx, client)
			t.must("GetTS", err)
			t.must("move the leader of PD", t.requestMovePdLeader())
			// The TSO stream to the old leader closes and fails pending requests, so retry.
			t.until("a timestamp of the new leader", 20*time.Second, func() bool {
				after, err := timestamp(t.ctx, client)
				t.isTrue(fmt.Sprintf("GetTS after the move, expected more than %d", before), err != nil || after > before, after)
				return err == nil
			})
			t.timestamps(client)
		}},
		{"[RAW-024] callers read their own writes during splits, merges and leader transfers", everyAPI, func(t *caseRun) {
			t.underChanges(24, []func(key []byte, step int) error{
				func(key []byte, _ int) error { return t.requestSplit(key) },
				func(key []byte, _ int) error { return t.requestMoveLeader(key) },
				func(key []byte, step int) error {
					if step%3 == 0 {
						return t.requestMerge(key)
					}
					return t.requestSplit(append(key, byte(step)))
				},
			})
		}},
		{"[RAW-024] callers read their own writes while stores change their addresses", everyAPI, func(t *caseRun) {
			stores := t.storeIDs()
			t.underChanges(8, []func(key []byte, step int) error{
				func(_ []byte, step int) error { return t.requestReaddress(stores[step%len(stores)]) },
				func(key []byte, _ int) error { return t.requestMoveLeader(key) },
			})
		}},
	}
}

func timestamp(ctx context.Context, client pd.Client) (uint64, error) {
	return retryCanceled(ctx, client.GetTS)
}

// retryCanceled retries a TSO request that failed with "context canceled" on a live context. client-go
// causes this by closing its stream during PD leader discovery (see README.md).
func retryCanceled(ctx context.Context, get func(context.Context) (int64, int64, error)) (uint64, error) {
	const tries = 5
	for try := 1; ; try++ {
		physical, logical, err := get(ctx)
		if err == nil || !strings.Contains(err.Error(), "context canceled") || ctx.Err() != nil || try == tries {
			return compose(physical, logical), err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

// cached writes count keys and reads them, so that the region of each is in the client's cache.
func (t *caseRun) cached(count int) (*rawkv.Client, [][]byte) {
	client, keys := t.connect(), t.keys(count)
	t.must("BatchPut", client.BatchPut(t.ctx, keys, keys))
	t.assertContent(client, keys)
	return client, keys
}

// assertContent checks with BatchGet, Scan and Get that each value equals its key.
func (t *caseRun) assertContent(client *rawkv.Client, keys [][]byte) {
	values, err := client.BatchGet(t.ctx, keys)
	t.must("BatchGet", err)
	t.equal("BatchGet", values, keys)
	got, _, err := client.Scan(t.ctx, t.key(""), t.end(), len(keys)+1)
	t.must("Scan", err)
	t.equal("Scan", got, keys)
	for _, key := range keys {
		value, err := client.Get(t.ctx, key)
		t.must("Get", err)
		t.equal("Get", value, key)
	}
}

func (t *caseRun) storeIDs() []uint64 {
	stores, err := t.connectPD().GetAllStores(t.ctx, opt.WithExcludeTombstone())
	t.must("GetAllStores", err)
	var ids []uint64
	for _, store := range stores {
		ids = append(ids, store.GetId())
	}
	return ids
}

// underChanges runs eight concurrent callers while the cluster changes. Each has private keys, so it must
// read its last write.
func (t *caseRun) underChanges(steps int, changes []func(key []byte, step int) error) {
	const callers = 8
	client := t.connect()
	var stop atomic.Bool
	var calls atomic.Int64
	var wait sync.WaitGroup
	errs := make(chan error, callers)
	last := make([]map[string][]byte, callers)
	for caller := range callers {
		last[caller] = map[string][]byte{}
		wait.Add(1)
		go func() {
			defer wait.Done()
			errs <- func() error {
				for round := 0; !stop.Load(); round++ {
					key := t.key(fmt.Sprintf("%04d/%d", round%50, caller))
					value := []byte(fmt.Sprintf("%d", round))
					if err := client.Put(t.ctx, key, value); err != nil {
						return fmt.Errorf("Put %s: %w", key, err)
					}
					last[caller][string(key)] = value
					got, err := client.Get(t.ctx, key)
					if err != nil {
						return fmt.Errorf("Get %s: %w", key, err)
					}
					if !same(got, value) {
						return fmt.Errorf("Get %s: returned %s, expected %s", key, show(got), show(value))
					}
					calls.Add(2)
				}
				return nil
			}()
		}()
	}
	var changed error
	for step := 0; step < steps && changed == nil; step++ {
		// Wait for some calls, so that each change hits a warm cache.
		for seen := calls.Load(); calls.Load() < seen+20 && len(errs) == 0; {
			time.Sleep(time.Millisecond)
		}
		changed = changes[step%len(changes)](t.key(fmt.Sprintf("%04d", (step*7)%50)), step)
	}
	stop.Store(true)
	wait.Wait()
	for range callers {
		t.must("a caller", <-errs)
	}
	if errors.Is(changed, errUnsupported) {
		panic(stopCase{skip: changed.Error()})
	}
	t.must("change", changed)
	t.finalContent(client, last)
}

func (t *caseRun) finalContent(client *rawkv.Client, last []map[string][]byte) {
	want := map[string][]byte{}
	for _, own := range last {
		for key, value := range own {
			want[key] = value
		}
	}
	keys, values, err := client.Scan(t.ctx, t.key(""), t.end(), 10_000)
	t.must("Scan", err)
	t.equal("Scan: count", len(keys), len(want))
	for i, key := range keys {
		t.equal("Scan "+string(key), values[i], want[string(key)])
	}
}
