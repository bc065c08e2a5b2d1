// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/log"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"
)

// The constants and types of bench/overload/job.ts.
const (
	overloadRegions = 6
	overloadPrefix  = "bench-overload/"
)

type overloadJob struct {
	TimeoutMs float64
	Callers   int
	Phases    []struct{ Rate, Ms float64 }
}

type sample struct {
	DueMs   float64 `json:"dueMs"`
	EndMs   float64 `json:"endMs"`
	Outcome string  `json:"outcome"`
	Count   int     `json:"count"`
}

type rssSample struct {
	AtMs float64 `json:"atMs"`
	Mb   float64 `json:"mb"`
}

// An overloadCall accesses keys that are derived from its turn.
type overloadCall func(ctx context.Context, turn int64) error

// overload runs one job for each line of the standard input, as bench/overload/client.ts does.
func overload(workload, pd string) {
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()})
	call := connectOverload(workload, pd)
	var turn atomic.Int64
	for jobs := json.NewDecoder(os.Stdin); jobs.More(); {
		var job overloadJob
		check(jobs.Decode(&job))
		stop, rss := make(chan struct{}), make(chan []rssSample)
		go func() { rss <- sampleRss(stop) }()
		samples := job.run(func(ctx context.Context) error { return call(ctx, turn.Add(1)) })
		close(stop)
		check(json.NewEncoder(os.Stdout).Encode(map[string]any{"samples": samples, "rss": <-rss}))
	}
}

func connectOverload(workload, pd string) overloadCall {
	runID := time.Now().UnixMilli()
	if !strings.HasPrefix(workload, "raw") {
		client, err := txnkv.NewClient([]string{pd})
		check(err)
		return func(ctx context.Context, turn int64) error { return transact(ctx, client, workload, runID, turn) }
	}
	client, err := rawkv.NewClientWithOpts(context.Background(), []string{pd})
	check(err)
	return func(ctx context.Context, turn int64) error {
		key := fmt.Appendf(nil, "%s%d/%d/%d", overloadPrefix, turn%overloadRegions, runID, turn)
		if workload == "raw-put" {
			return client.Put(ctx, key, value)
		}
		_, err := client.Get(ctx, key)
		return err
	}
}

func sampleRss(stop <-chan struct{}) (samples []rssSample) {
	for started := time.Now(); ; {
		samples = append(samples, rssSample{time.Since(started).Seconds() * 1e3, rssMb()})
		select {
		case <-stop:
			return samples
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func (job *overloadJob) run(call func(context.Context) error) []sample {
	started := time.Now()
	elapsedMs := func() float64 { return time.Since(started).Seconds() * 1e3 }
	samples := []sample{}
	var mutex sync.Mutex
	record := func(dueMs float64) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Duration(job.TimeoutMs*1e6))
		defer cancel()
		outcome := "ok"
		if err := call(ctx); tikverr.IsErrorUndetermined(err) {
			outcome = "undetermined"
		} else if err != nil {
			outcome = "error"
		}
		mutex.Lock()
		defer mutex.Unlock()
		samples = append(samples, sample{dueMs, elapsedMs(), outcome, 1})
	}
	var calls sync.WaitGroup
	for range job.Callers {
		calls.Go(func() {
			for elapsedMs() < job.Phases[0].Ms {
				record(elapsedMs())
			}
		})
	}
	startMs := 0.0
	for _, phase := range job.Phases {
		endMs := startMs + phase.Ms
		for next := startMs; job.Callers == 0 && next < endMs && elapsedMs() < endMs; next += 1e3 / phase.Rate {
			dueMs := next
			time.Sleep(time.Duration((dueMs - elapsedMs()) * 1e6))
			calls.Go(func() { record(dueMs) })
		}
		startMs = endMs
	}
	calls.Wait()
	return samples
}

func transact(ctx context.Context, client *txnkv.Client, workload string, runID, turn int64) error {
	ts, err := client.GetTimestamp(ctx)
	if err != nil {
		return err
	}
	region := fmt.Sprint(overloadPrefix, turn%overloadRegions)
	switch workload {
	case "get":
		_, err := client.GetSnapshot(ts).Get(ctx, fmt.Appendf(nil, "%s/row/%d", region, turn%scanRows))
		return err
	case "scan":
		// client-go's scanner takes no context, so a late result counts as a timeout.
		if err := snapshotScan(client, ts, []byte(region+"/row/")); err != nil {
			return err
		}
		return ctx.Err()
	}
	txn, err := client.Begin(tikv.WithStartTS(ts))
	if err != nil {
		return err
	}
	defer func() {
		if txn.Valid() {
			_ = txn.Rollback()
		}
	}()
	key := func(name string) []byte { return fmt.Appendf(nil, "%s/%d/%d/%s", region, runID, turn, name) }
	txnPaths["1pc"](txn)
	if workload == "pessimistic" {
		txn.SetPessimistic(true)
		for _, name := range []string{"a", "b"} {
			forUpdateTS, err := client.GetTimestamp(ctx)
			if err != nil {
				return err
			}
			lock := kv.NewLockCtx(forUpdateTS, kv.LockAlwaysWait, time.Now())
			lock.InitReturnValues(1)
			if err := txn.LockKeys(ctx, lock, key(name)); err != nil {
				return err
			}
		}
	} else if _, err := txn.Get(ctx, key("a")); err != nil && !tikverr.IsErrNotFound(err) {
		return err
	}
	for _, name := range []string{"a", "b"} {
		if err := txn.Set(key(name), value); err != nil {
			return err
		}
	}
	return txn.Commit(ctx)
}
