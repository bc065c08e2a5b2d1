// SPDX-License-Identifier: Apache-2.0

// The checker of PingCAP's TiPocket, a port of Elle, judges histories of transactions that read lists and append to
// them: whether they can be those of a database with the given model, "snapshot-isolation" or "serializable". Reads
// one history a line, answers each with a line.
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

// What a transaction did with one list, in its order.
type look struct {
	List string `json:"list"`
	// What it has appended; it has read where this is absent.
	Append *int  `json:"append"`
	Seen   []int `json:"seen"`
}

type transaction struct {
	// "ok", "fail", or "info" where nobody knows.
	Fate  string `json:"fate"`
	Looks []look `json:"looks"`
}

type history struct {
	Name         string        `json:"name"`
	Model        string        `json:"model"`
	Transactions []transaction `json:"transactions"`
}

type verdict struct {
	Name         string `json:"name"`
	Transactions int    `json:"transactions"`
	// The names of what cannot be.
	Anomalies []string `json:"anomalies"`
}

func operations(looks []look, isAnswered bool) *[]core.Mop {
	mops := []core.Mop{}
	for _, one := range looks {
		switch {
		case one.Append != nil:
			mops = append(mops, core.Append(one.List, *one.Append))
		case isAnswered:
			mops = append(mops, core.Read(one.List, append([]int{}, one.Seen...)))
		default:
			mops = append(mops, core.Read(one.List, nil))
		}
	}
	return &mops
}

func judge(all history) verdict {
	ops := core.History{}
	for process, one := range all.Transactions {
		for _, kind := range []core.OpType{core.OpTypeInvoke, core.OpType(one.Fate)} {
			op := core.Op{Type: kind, Value: operations(one.Looks, kind == core.OpTypeOk)}
			ops = append(ops, op.WithProcess(process).WithIndex(len(ops)))
		}
	}
	result := listappend.Check(txn.Opts{
		ConsistencyModels: []string{all.Model},
		// Its table of what a model forbids does not have this one, a long fork.
		Anomalies: []string{"G-nonadjacent"},
	}, ops)
	found := verdict{Name: all.Name, Transactions: len(all.Transactions), Anomalies: []string{}}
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
			err = out.Encode(judge(next))
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, "Cannot judge a history:", err)
			os.Exit(1)
		}
	}
}
