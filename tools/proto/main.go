// SPDX-License-Identifier: Apache-2.0

// Command proto extracts the TiKV definitions from the pinned Go module into this repository.
//
//	proto OUT_DIR    writes OUT_DIR/*.proto, OUT_DIR/descriptors.json and OUT_DIR/PIN
package main

import (
	"fmt"
	"os"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: proto OUT_DIR")
		os.Exit(2)
	}
	if err := extract(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "proto:", err)
		os.Exit(1)
	}
}
