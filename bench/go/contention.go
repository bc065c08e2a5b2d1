// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pingcap/log"
	tikverr "github.com/tikv/client-go/v2/error"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/tikvrpc"
	"github.com/tikv/client-go/v2/tikvrpc/interceptor"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"
)

// plan is the Plan of contention_workloads.ts.
type plan struct {
	Reads   []string
	Updates []struct {
		Key string
		By  int64
	}
	Record string
}

type contentionJob struct {
	PD, Prefix, Mode string
	Callers          int
	Plans            []plan
}

// contention runs the job on the standard input, and prints the Result of contention_run.ts. A call is retried
// after any error with the backoff of client.transaction(), for up to 20 s.
func contention() {
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()})
	var job contentionJob
	check(json.NewDecoder(os.Stdin).Decode(&job))
	client, err := txnkv.NewClient([]string{strings.TrimPrefix(job.PD, "http://")})
	check(err)
	defer client.Close()
	var next, failures, attempts, requests atomic.Int64
	counter := interceptor.NewRPCInterceptor("count", func(send interceptor.RPCInterceptorFunc) interceptor.RPCInterceptorFunc {
		return func(target string, request *tikvrpc.Request) (*tikvrpc.Response, error) {
			requests.Add(1)
			return send(target, request)
		}
	})
	latenciesMs := make([]float64, len(job.Plans))
	started := time.Now()
	var callers sync.WaitGroup
	for range job.Callers {
		callers.Go(func() {
			for index := next.Add(1) - 1; index < int64(len(job.Plans)); index = next.Add(1) - 1 {
				called := time.Now()
				ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
				for tries := 0; ; tries++ {
					attempts.Add(1)
					err := job.attempt(ctx, client, counter, job.Plans[index])
					if err == nil {
						break
					}
					if ctx.Err() != nil || tikverr.IsErrorUndetermined(err) {
						failures.Add(1)
						break
					}
					time.Sleep(time.Duration(rand.Float64() * float64(min(10<<min(tries, 7), 1000)) * 1e6))
				}
				cancel()
				latenciesMs[index] = time.Since(called).Seconds() * 1e3
			}
		})
	}
	callers.Wait()
	check(json.NewEncoder(os.Stdout).Encode(map[string]any{
		"commits": int64(len(job.Plans)) - failures.Load(), "failures": failures.Load(),
		"attempts": attempts.Load(), "requests": requests.Load(),
		"elapsedMs": time.Since(started).Seconds() * 1e3, "latenciesMs": latenciesMs, "trace": map[string]int{},
	}))
}

// attempt runs one transaction with 1PC and async commit. A pessimistic one takes fair locks in key order.
func (job *contentionJob) attempt(ctx context.Context, client *txnkv.Client, counter interceptor.RPCInterceptor, one plan) error {
	txn, err := client.Begin()
	if err != nil {
		return err
	}
	defer func() {
		if txn.IsInAggressiveLockingMode() {
			txn.CancelAggressiveLocking(context.Background())
		}
		if txn.Valid() {
			_ = txn.Rollback()
		}
	}()
	txnPaths["1pc"](txn)
	txn.SetRPCInterceptor(counter)
	txn.SetPessimistic(job.Mode == "pessimistic")
	values := map[string][]byte{}
	keys := slices.Clone(one.Reads)
	for _, update := range one.Updates {
		keys = append(keys, update.Key)
	}
	slices.Sort(keys[len(one.Reads):])
	for index, name := range keys {
		key := []byte(job.Prefix + name)
		if index < len(one.Reads) || !txn.IsPessimistic() {
			value, err := txn.Get(ctx, key)
			if err != nil && !tikverr.IsErrNotFound(err) {
				return err
			}
			values[name] = value.Value
			continue
		}
		ts, err := client.GetTimestamp(ctx)
		if err != nil {
			return err
		}
		lock := kv.NewLockCtx(ts, kv.LockAlwaysWait, time.Now())
		lock.InitReturnValues(1)
		txn.StartAggressiveLocking()
		if err := txn.LockKeys(ctx, lock, key); err != nil {
			return err
		}
		txn.DoneAggressiveLocking(ctx)
		values[name] = lock.Values[string(key)].Value
	}
	if len(one.Updates) == 0 {
		if err := txn.Set([]byte(job.Prefix+one.Record), encodeInt64(1)); err != nil {
			return err
		}
	}
	for index, update := range one.Updates {
		value := decodeInt64(values[update.Key]) + update.By
		if err := txn.Set([]byte(job.Prefix+update.Key), encodeInt64(value)); err != nil {
			return err
		}
		if index == 0 && one.Record != "" {
			if err := txn.Set([]byte(fmt.Sprint(job.Prefix, one.Record, value)), encodeInt64(1)); err != nil {
				return err
			}
		}
	}
	return txn.Commit(ctx)
}

// encodeInt64 matches codec.int64: big-endian with the sign bit flipped.
func encodeInt64(value int64) []byte {
	return binary.BigEndian.AppendUint64(nil, uint64(value)^1<<63)
}

func decodeInt64(bytes []byte) int64 {
	if len(bytes) == 0 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(bytes) ^ 1<<63)
}
