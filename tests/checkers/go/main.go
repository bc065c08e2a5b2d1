// SPDX-License-Identifier: Apache-2.0

// Checks raw histories for per-key linearizability with Porcupine. Reads one JSON history per line and
// writes one result per line.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

// An operation on one key. A nil value means that the key does not exist.
type operation struct {
	Key    string  `json:"key"`
	Kind   string  `json:"kind"` // "get", "put" or "swap"
	Value  *string `json:"value"`
	Expect *string `json:"expect"`
	Found  *string `json:"found"`
	// Valid only for a swap that returned.
	IsSwapped bool  `json:"isSwapped"`
	Call      int64 `json:"call"`
	// Nil if the outcome is undetermined: the operation may take effect at any later time.
	Return *int64 `json:"return"`
}

type history struct {
	Name       string      `json:"name"`
	Operations []operation `json:"operations"`
}

type checkResult struct {
	Name       string `json:"name"`
	Operations int    `json:"operations"`
	// Keys whose history is not linearizable.
	Illegal []string `json:"illegal"`
	// Keys whose check timed out.
	Undecided []string `json:"undecided"`
}

// The timeout per key. Most take under a millisecond, but many observed undetermined writes allow too many
// orders.
const limit = 10 * time.Second

// The state of a key, comparable with ==.
type register struct {
	exists bool
	value  string
}

func registerOf(value *string) register {
	if value == nil {
		return register{}
	}
	return register{exists: true, value: *value}
}

var model = porcupine.Model{
	Init: func() any { return register{} },
	Step: func(state, input, _ any) (bool, any) {
		now, op := state.(register), input.(operation)
		switch op.Kind {
		case "get":
			return now == registerOf(op.Found), now
		case "put":
			return true, registerOf(op.Value)
		default:
			matches := now == registerOf(op.Expect)
			if op.Return != nil && (matches != op.IsSwapped || now != registerOf(op.Found)) {
				return false, now
			}
			if matches {
				return true, registerOf(op.Value)
			}
			return true, now
		}
	},
}

// dropUnobserved removes undetermined writes whose value was never read. Each doubles the search space, and
// can be linearized last without affecting the result.
func dropUnobserved(operations []operation) []operation {
	type entry struct {
		key string
		register
	}
	found := map[entry]bool{}
	for _, op := range operations {
		if op.Return != nil && op.Kind != "put" {
			found[entry{op.Key, registerOf(op.Found)}] = true
		}
	}
	for before := -1; before != len(found); {
		before = len(found)
		for _, op := range operations {
			// An undetermined swap whose value was observed must have read its expected value.
			if op.Return == nil && op.Kind == "swap" && found[entry{op.Key, registerOf(op.Value)}] {
				found[entry{op.Key, registerOf(op.Expect)}] = true
			}
		}
	}
	kept := []operation{}
	for _, op := range operations {
		if op.Return != nil || found[entry{op.Key, registerOf(op.Value)}] {
			kept = append(kept, op)
		}
	}
	return kept
}

func check(all history) checkResult {
	keys := map[string][]porcupine.Operation{}
	for _, op := range dropUnobserved(all.Operations) {
		end := int64(math.MaxInt64)
		if op.Return != nil {
			end = *op.Return
		}
		keys[op.Key] = append(keys[op.Key], porcupine.Operation{Input: op, Call: op.Call, Return: end})
	}
	found := checkResult{Name: all.Name, Operations: len(all.Operations), Illegal: []string{}, Undecided: []string{}}
	for key, operations := range keys {
		switch porcupine.CheckOperationsTimeout(model, operations, limit) {
		case porcupine.Illegal:
			found.Illegal = append(found.Illegal, key)
		case porcupine.Unknown:
			found.Undecided = append(found.Undecided, key)
		}
	}
	return found
}

func main() {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var next history
		err := in.Decode(&next)
		if err == io.EOF {
			return
		}
		if err == nil {
			err = out.Encode(check(next))
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "Cannot check a history:", err)
			os.Exit(1)
		}
	}
}
