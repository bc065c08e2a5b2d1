// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"math/rand"
	"os"
	"runtime"
	"runtime/metrics"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/pingcap/log"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
	"go.uber.org/zap"
)

const (
	keyCount        = 16_384
	batchGetKeys    = 16
	scanRows        = 100
	latencySampling = 8
)

// result has the same fields as the lines of raw_bench.ts.
type result struct {
	Client       string  `json:"client"`
	Runtime      string  `json:"runtime"`
	Operation    string  `json:"operation"`
	Callers      int     `json:"callers"`
	Operations   int64   `json:"operations"`
	Seconds      float64 `json:"seconds"`
	OpsPerSecond float64 `json:"opsPerSecond"`
	P50Us        float64 `json:"p50Us"`
	P99Us        float64 `json:"p99Us"`
	CPUUsPerOp   float64 `json:"cpuUsPerOp"`
	RSSMb        float64 `json:"rssMb"`
	GCShare      float64 `json:"gcShare"`
}

// phase is one timed run. A rate of 0 means no limit.
type phase struct {
	operation string
	callers   int
	seconds   float64
	rate      float64
}

// Every phase is one line on the standard input ("get 256 2 0"): operation, callers, seconds, calls per second.
// The process stays warm between phases, as the TypeScript one does.
func load(arguments []string) {
	flags := flag.NewFlagSet("load", flag.ExitOnError)
	pd := flags.String("pd", "127.0.0.1:2379", "PD address")
	operation := flags.String("operation", "get", "get, put, batchGet, scan, or one of txn_load.go; - reads phases from the standard input")
	var one phase
	flags.IntVar(&one.callers, "callers", 256, "how many goroutines call")
	flags.Float64Var(&one.seconds, "seconds", 2, "how long to measure; a quarter of it is warm-up before")
	flags.Float64Var(&one.rate, "rate", 0, "calls a second of all goroutines; 0 for as many as they can")
	check(flags.Parse(arguments))
	log.ReplaceGlobals(zap.NewNop(), &log.ZapProperties{Level: zap.NewAtomicLevel()})

	client := &subject{pd: *pd}
	defer client.close()
	keys := make([][]byte, keyCount)
	for i := range keys {
		keys[i] = benchKey(i)
	}
	if *operation != "-" {
		one.operation = *operation
		report(measure(client, keys, one))
		return
	}
	for {
		if _, err := fmt.Scanln(&one.operation, &one.callers, &one.seconds, &one.rate); err != nil {
			return
		}
		report(measure(client, keys, one))
	}
}

func report(line result) { check(json.NewEncoder(os.Stdout).Encode(line)) }

func measure(client *subject, keys [][]byte, one phase) result {
	call, err := caller(client, keys, one.operation)
	check(err)
	warmUp := one
	warmUp.seconds /= 4
	runPhase(call, warmUp)
	runtime.GC()
	cpuBefore, gcBefore, start := cpuTime(), gcSeconds(), time.Now()
	count, samples := runPhase(call, one)
	elapsed, cpu := time.Since(start), cpuTime()-cpuBefore
	slices.Sort(samples)
	return result{
		Client: "client-go", Runtime: fmt.Sprintf("go×%d", runtime.GOMAXPROCS(0)), Operation: one.operation, Callers: one.callers,
		Operations: count, Seconds: elapsed.Seconds(), OpsPerSecond: float64(count) / elapsed.Seconds(),
		P50Us: quantile(samples, 0.5), P99Us: quantile(samples, 0.99),
		CPUUsPerOp: float64(cpu.Nanoseconds()) / 1e3 / float64(count), RSSMb: rssMb(),
		GCShare: (gcSeconds() - gcBefore) / cpu.Seconds(),
	}
}

// subject connects in the requested data mode.
type subject struct {
	pd  string
	raw *rawkv.Client
	txn *txnkv.Client
}

func (s *subject) close() {
	if s.raw != nil {
		s.raw.Close()
	}
	if s.txn != nil {
		s.txn.Close()
	}
}

func caller(s *subject, keys [][]byte, operation string) (func(turn int) error, error) {
	if operation == "firstGet" {
		return func(turn int) error {
			fresh := &subject{pd: s.pd}
			defer fresh.close()
			get, err := caller(fresh, keys, "get")
			if err != nil {
				return err
			}
			return get(turn)
		}, nil
	}
	if strings.HasPrefix(operation, "txn") || strings.HasPrefix(operation, "snapshot") {
		if s.txn == nil {
			client, err := txnkv.NewClient([]string{s.pd})
			if err != nil {
				return nil, err
			}
			s.txn = client
		}
		return txnCaller(s.txn, keys, operation)
	}
	if s.raw == nil {
		client, err := rawkv.NewClientWithOpts(context.Background(), []string{s.pd})
		if err != nil {
			return nil, err
		}
		s.raw = client
	}
	return rawCaller(s.raw, keys, operation)
}

func rawCaller(client *rawkv.Client, keys [][]byte, operation string) (func(turn int) error, error) {
	ctx := context.Background()
	key := func(turn int) []byte { return keys[turn%keyCount] }
	switch operation {
	case "get":
		return func(turn int) error { _, err := client.Get(ctx, key(turn)); return err }, nil
	case "put":
		return func(turn int) error { return client.Put(ctx, key(turn), value) }, nil
	case "batchGet":
		return func(turn int) error {
			from := turn * batchGetKeys % (keyCount - batchGetKeys)
			_, err := client.BatchGet(ctx, keys[from:from+batchGetKeys])
			return err
		}, nil
	case "scan":
		return func(turn int) error { _, _, err := client.Scan(ctx, key(turn), nil, scanRows); return err }, nil
	}
	found, isMix := mixes[operation]
	if !isMix {
		return nil, fmt.Errorf("no operation %q", operation)
	}
	return mixed(client, keys, found)
}

type mix struct {
	share  int
	first  string
	others []string
}

// mixes are those of YCSB: the percentage of the first operation, and the operations that make up the rest.
var mixes = map[string]mix{
	"ycsb-a": {50, "get", []string{"put"}},
	"ycsb-b": {95, "get", []string{"put"}},
	"ycsb-c": {100, "get", []string{"put"}},
	"ycsb-d": {95, "get", []string{"put"}},
	"ycsb-e": {95, "scan", []string{"put"}},
	"ycsb-f": {50, "get", []string{"get", "put"}},
}

func mixed(client *rawkv.Client, keys [][]byte, of mix) (func(turn int) error, error) {
	first, err := rawCaller(client, keys, of.first)
	if err != nil {
		return nil, err
	}
	others := make([]func(turn int) error, len(of.others))
	for i, name := range of.others {
		if others[i], err = rawCaller(client, keys, name); err != nil {
			return nil, err
		}
	}
	return func(turn int) error {
		if turn*37%100 < of.share {
			return first(turn)
		}
		for _, other := range others {
			if err := other(turn); err != nil {
				return err
			}
		}
		return nil
	}, nil
}

// runPhase runs the callers until the deadline, and returns the call count and sampled latencies.
func runPhase(call func(turn int) error, one phase) (int64, []time.Duration) {
	var stop atomic.Bool
	var total atomic.Int64
	var mutex sync.Mutex
	var wait sync.WaitGroup
	var all []time.Duration
	timer := time.AfterFunc(time.Duration(one.seconds*float64(time.Second)), func() { stop.Store(true) })
	defer timer.Stop()
	var interval time.Duration
	if one.rate > 0 {
		interval = time.Duration(float64(one.callers) / one.rate * float64(time.Second))
	}
	for i := range one.callers {
		wait.Add(1)
		go func() {
			defer wait.Done()
			var samples []time.Duration
			turn := i * 61
			calls := 0
			due := time.Now().Add(time.Duration(rand.Float64() * float64(interval)))
			// On a busy machine, a short round can end before its first call.
			for ; calls == 0 || !stop.Load(); calls++ {
				if interval > 0 {
					time.Sleep(time.Until(due))
					check(call(turn + calls))
					samples = append(samples, time.Since(due))
					due = due.Add(interval)
					continue
				}
				if calls%latencySampling != 0 {
					check(call(turn + calls))
					continue
				}
				start := time.Now()
				check(call(turn + calls))
				samples = append(samples, time.Since(start))
			}
			total.Add(int64(calls))
			mutex.Lock()
			all = append(all, samples...)
			mutex.Unlock()
		}()
	}
	wait.Wait()
	return total.Load(), all
}

func quantile(sorted []time.Duration, q float64) float64 {
	if len(sorted) == 0 {
		return 0
	}
	return float64(sorted[int(q*float64(len(sorted)-1))].Nanoseconds()) / 1e3
}

// User and system time of the process.
func cpuTime() time.Duration {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// CPU time spent in GC.
func gcSeconds() float64 {
	samples := []metrics.Sample{{Name: "/cpu/classes/gc/total:cpu-seconds"}}
	metrics.Read(samples)
	return samples[0].Value.Float64()
}

// Peak resident memory, or 0 where /proc does not report it.
func rssMb() float64 {
	status, _ := os.ReadFile("/proc/self/status")
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	var kB float64
	if _, err := fmt.Sscan(rest, &kB); err != nil {
		return 0
	}
	return kB / 1024
}
