// SPDX-License-Identifier: Apache-2.0

// Porcupine judges histories of raw data: each has to be what one copy of each key could have answered, in an
// order that fits real time. Reads one history a line, answers each with a line.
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

// An operation on one key. A value is absent where there is none.
type operation struct {
	Key    string  `json:"key"`
	Kind   string  `json:"kind"` // "get", "put" or "swap"
	Value  *string `json:"value"`
	Expect *string `json:"expect"`
	Found  *string `json:"found"`
	// Of a swap that was answered.
	IsSwapped bool  `json:"isSwapped"`
	Call      int64 `json:"call"`
	// Absent where nobody knows whether it has happened, or will.
	Return *int64 `json:"return"`
}

type history struct {
	Name       string      `json:"name"`
	Operations []operation `json:"operations"`
}

type verdict struct {
	Name       string `json:"name"`
	Operations int    `json:"operations"`
	// Keys whose history cannot be.
	Illegal []string `json:"illegal"`
	// Keys that took too long to judge.
	Undecided []string `json:"undecided"`
}

// The longest time for one key. Most take less than a millisecond; with many lost writes that showed there are too
// many orders.
const limit = 10 * time.Second

// What a key has: equal values are equal states.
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

// Leaves out what nobody knows the fate of and nobody can have noticed. Each operation that may happen at any time
// doubles the orders to look at. One whose value is never found can be put at the end of an order, or taken from
// there, and nothing changes.
func noticed(operations []operation) []operation {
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
			// A swap that has happened has found what it was for.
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

func judge(all history) verdict {
	keys := map[string][]porcupine.Operation{}
	for _, op := range noticed(all.Operations) {
		end := int64(math.MaxInt64)
		if op.Return != nil {
			end = *op.Return
		}
		keys[op.Key] = append(keys[op.Key], porcupine.Operation{Input: op, Call: op.Call, Return: end})
	}
	found := verdict{Name: all.Name, Operations: len(all.Operations), Illegal: []string{}, Undecided: []string{}}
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
			err = out.Encode(judge(next))
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "Cannot judge a history:", err)
			os.Exit(1)
		}
	}
}
