// SPDX-License-Identifier: Apache-2.0

// The Go half of the benchmark: `serve` is a cluster of one region that returns constant data, so
// that only the client's cost is measured; `load` puts client-go under the same loads that
// `bench/raw_bench.ts` puts the TypeScript client under, and `buffer` its write buffer under that of
// `bench/micro/txn_buffer_bench.ts`. `contention` runs the plans of `bench/workloads/contention_bench.ts`,
// and `overload` the jobs of `bench/overload/overload_bench.ts`.
package main

import (
	"fmt"
	"os"
)

func main() {
	if len(os.Args) < 2 {
		usage()
	}
	switch os.Args[1] {
	case "serve":
		serve(os.Args[2:])
	case "load":
		load(os.Args[2:])
	case "buffer":
		buffer(os.Args[2:])
	case "contention":
		contention()
	case "overload":
		overload(os.Args[len(os.Args)-2], os.Args[len(os.Args)-1])
	default:
		usage()
	}
}

func usage() {
	fmt.Fprintln(os.Stderr, "usage: bench serve [--address host:port]\n       bench load --pd host:port [--operation get] [--callers 256] [--seconds 2]\n       bench buffer --pd host:port [--keys 1000000] [--rounds 3]\n       bench contention < job.json\n       bench overload workload host:port < jobs.json")
	os.Exit(2)
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
