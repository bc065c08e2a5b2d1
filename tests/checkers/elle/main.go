// SPDX-License-Identifier: Apache-2.0

// Checks list-append histories against a consistency model, "snapshot-isolation" or "serializable", with the
// port of Elle in PingCAP's TiPocket. Reads one JSON history per line and writes one result per line.
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"sort"

	"github.com/pingcap/tipocket/pkg/elle/core"
	listappend "github.com/pingcap/tipocket/pkg/elle/list_append"
	"github.com/pingcap/tipocket/pkg/elle/txn"
)

// A read of a list or an append to it.
type listOp struct {
	List string `json:"list"`
	// Nil for a read.
	Append *int  `json:"append"`
	Seen   []int `json:"seen"`
}

type transaction struct {
	// "ok", "fail", or "info" if undetermined.
	Outcome string   `json:"outcome"`
	Ops     []listOp `json:"ops"`
}

type history struct {
	Name         string        `json:"name"`
	Model        string        `json:"model"`
	Transactions []transaction `json:"transactions"`
}

type checkResult struct {
	Name         string   `json:"name"`
	Transactions int      `json:"transactions"`
	Anomalies    []string `json:"anomalies"`
}

func operations(ops []listOp, isCompleted bool) *[]core.Mop {
	mops := []core.Mop{}
	for _, one := range ops {
		switch {
		case one.Append != nil:
			mops = append(mops, core.Append(one.List, *one.Append))
		case isCompleted:
			mops = append(mops, core.Read(one.List, append([]int{}, one.Seen...)))
		default:
			mops = append(mops, core.Read(one.List, nil))
		}
	}
	return &mops
}

func check(all history) checkResult {
	ops := core.History{}
	for process, one := range all.Transactions {
		for _, kind := range []core.OpType{core.OpTypeInvoke, core.OpType(one.Outcome)} {
			op := core.Op{Type: kind, Value: operations(one.Ops, kind == core.OpTypeOk)}
			ops = append(ops, op.WithProcess(process).WithIndex(len(ops)))
		}
	}
	result := listappend.Check(txn.Opts{
		ConsistencyModels: []string{all.Model},
		// The port's models omit this anomaly, a long fork.
		Anomalies: []string{"G-nonadjacent"},
	}, ops)
	found := checkResult{Name: all.Name, Transactions: len(all.Transactions), Anomalies: []string{}}
	if !result.Valid {
		found.Anomalies = append(found.Anomalies, result.AnomalyTypes...)
		sort.Strings(found.Anomalies)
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
