// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"

	"github.com/pingcap/badger"
	"github.com/pingcap/badger/options"
	"github.com/pingcap/tidb/pkg/store/mockstore/unistore/config"
	"github.com/pingcap/tidb/pkg/store/mockstore/unistore/lockstore"
	"github.com/pingcap/tidb/pkg/store/mockstore/unistore/pd"
	"github.com/pingcap/tidb/pkg/store/mockstore/unistore/tikv"
	"github.com/pingcap/tidb/pkg/store/mockstore/unistore/tikv/mvcc"
)

const lockStoreBytes = 8 << 20

// newMVCC builds one transactional engine shared by all stores of the process.
func newMVCC(conf *config.Config, pdc pd.Client) (*tikv.MVCCStore, *tikv.StandAlongInnerServer, error) {
	dir := filepath.Join(conf.Engine.DBPath, "kv")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, nil, err
	}
	safePoint := new(tikv.SafePoint)
	opts := badger.DefaultOptions
	opts.Dir, opts.ValueDir = dir, dir
	opts.ManagedTxns = true // versions are TiKV timestamps
	opts.VolatileMode = conf.Engine.VolatileMode
	opts.CompactionFilterFactory = safePoint.CreateCompactionFilter
	opts.TableBuilderOptions.CompressionPerLevel = make([]options.CompressionType, 7) // none
	opts.ValueThreshold = conf.Engine.ValueThreshold
	opts.MaxMemTableSize = conf.Engine.MaxMemTableSize
	opts.NumMemtables = conf.Engine.NumMemTables
	opts.NumCompactors = conf.Engine.NumCompactors
	db, err := badger.Open(opts)
	if err != nil {
		return nil, nil, err
	}
	bundle := &mvcc.DBBundle{DB: db, LockStore: lockstore.NewMemStore(lockStoreBytes), StateTS: 1}
	inner := tikv.NewStandAlongInnerServer(bundle)
	inner.Setup(pdc)
	store := tikv.NewMVCCStore(conf, bundle, conf.Engine.DBPath, safePoint, tikv.NewDBWriter(bundle), pdc)
	store.DeadlockDetectSvr.ChangeRole(tikv.Leader)
	if err := inner.Start(pdc); err != nil {
		return nil, nil, err
	}
	store.StartDeadlockDetection(false)
	return store, inner, nil
}
