// SPDX-License-Identifier: Apache-2.0

// Command store serves the TiKV protocol for several stores from one process, on TiDB's unistore engine.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/pingcap/kvproto/pkg/deadlock"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	plog "github.com/pingcap/log"
	"github.com/pingcap/tidb/pkg/store/mockstore/unistore/config"
	"github.com/pingcap/tidb/pkg/store/mockstore/unistore/pd"
	"github.com/pingcap/tidb/pkg/store/mockstore/unistore/tikv"
	"github.com/tikv/client-go/v2/testutils"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
)

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func main() {
	pdAddrs := flag.String("pd", "127.0.0.1:2379", "PD client addresses")
	addrs := flag.String("addr", "127.0.0.1:20160", "store addresses, comma separated")
	statusAddr := flag.String("status", "", "status address")
	data := flag.String("data", "", "data dir")
	replicas := flag.Int("replicas", 1, "peers per region at bootstrap")
	version := flag.String("version", "8.5.0", "version reported to PD")
	volatile := flag.Bool("volatile", true, "keep everything in memory")
	apiVersion := flag.Int("api-version", 1, "storage.api-version that /config reports")
	verbose := flag.Bool("v", false, "unistore logs")
	flag.Parse()
	t0 := time.Now()
	lvl := "fatal"
	if *verbose {
		lvl = "info"
	}
	lg, props, err := plog.InitLogger(&plog.Config{Level: lvl})
	must(err)
	plog.ReplaceGlobals(lg, props)

	dir := *data
	if dir == "" {
		dir, err = os.MkdirTemp("", "ustore")
		must(err)
		defer os.RemoveAll(dir)
	}
	conf := config.DefaultConf
	conf.Engine.DBPath = dir
	conf.Engine.VolatileMode = *volatile
	conf.Engine.MaxMemTableSize = 16 * config.MB
	conf.Engine.VlogFileSize = 16 * config.MB
	conf.Server.PDAddr = *pdAddrs
	conf.Server.Raft = false
	list := strings.Split(*addrs, ",")
	conf.Server.StoreAddr = list[0]

	var pdcs []pd.Client
	var metas []*metapb.Store
	var ls []net.Listener
	for i, a := range list {
		pdc, err := pd.NewClient(strings.Split(*pdAddrs, ","), fmt.Sprintf("ustore-%d", i))
		must(err)
		pdcs = append(pdcs, pdc)
		l, err := net.Listen("tcp", a)
		must(err)
		ls = append(ls, l)
		metas = append(metas, &metapb.Store{Address: l.Addr().String(), Version: *version, StatusAddress: *statusAddr,
			StartTimestamp: time.Now().Unix(), GitHash: "ustore",
			Labels: []*metapb.StoreLabel{{Key: "host", Value: fmt.Sprintf("h%d", i)}, {Key: "zone", Value: fmt.Sprintf("z%d", i)}}})
	}
	c := &cluster{regions: map[uint64]*region{}, stores: map[uint64]*storeRM{}, term: 6, replicas: *replicas}
	must(c.bootstrap(metas, pdcs))
	cc, err := grpc.Dial(strings.Split(*pdAddrs, ",")[0], grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(err)
	for _, m := range metas {
		go c.stores[m.Id].reportResolvedTS(cc, pdcs[0].GetClusterID(context.Background()))
	}
	mv, inner, err := newMVCC(&conf, pdcs[0])
	must(err)
	mock, _, _, err := testutils.NewMockTiKV("", nil)
	must(err)
	ttl := &ttlMap{m: map[string]time.Time{}}
	raw := mock.MvccStore.(rawKV)
	scan := func(cf string, start, end []byte, limit int, reverse bool) []*kvrpcpb.KvPair {
		type scanner interface {
			RawScan(cf string, startKey, endKey []byte, limit int) []testutils.MVCCPair
			RawReverseScan(cf string, startKey, endKey []byte, limit int) []testutils.MVCCPair
		}
		var ps []testutils.MVCCPair
		if reverse {
			ps = mock.MvccStore.(scanner).RawReverseScan(cf, end, start, limit)
		} else {
			ps = mock.MvccStore.(scanner).RawScan(cf, start, end, limit)
		}
		out := make([]*kvrpcpb.KvPair, 0, len(ps))
		for _, p := range ps {
			out = append(out, &kvrpcpb.KvPair{Key: p.Key, Value: p.Value})
		}
		return out
	}
	for i, m := range metas {
		rm := c.stores[m.Id]
		svr := tikv.NewServer(rm, mv, inner)
		ss := &storeServer{Server: svr, rm: rm, raw: raw, ttl: ttl, rsc: scan}
		gs := grpc.NewServer(grpc.UnaryInterceptor(strictUnary), grpc.StreamInterceptor(recoverStream), grpc.MaxRecvMsgSize(64<<20))
		tikvpb.RegisterTikvServer(gs, ss)
		deadlock.RegisterDeadlockServer(gs, svr)
		healthpb.RegisterHealthServer(gs, health.NewServer())
		l := ls[i]
		go func() { must(gs.Serve(l)) }()
	}
	if *statusAddr != "" {
		http.HandleFunc("/config", func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"storage":{"api-version":%d,"enable-ttl":true},"log-level":"info"}`, *apiVersion)
		})
		http.HandleFunc("/status", func(w http.ResponseWriter, _ *http.Request) {})
		go func() { must(http.ListenAndServe(*statusAddr, nil)) }()
	}
	fmt.Printf("READY in %v, pid %d\n", time.Since(t0).Round(time.Millisecond), os.Getpid())
	ch := make(chan os.Signal, 1)
	signal.Notify(ch, syscall.SIGINT, syscall.SIGTERM)
	<-ch
	if *data == "" {
		os.RemoveAll(dir)
	}
}
