// SPDX-License-Identifier: Apache-2.0

package main

// A region manager for stores that share one MVCC engine. It tracks region epochs, returns NotLeader,
// EpochNotMatch, RegionNotFound and StoreNotMatch, splits through PD's AskBatchSplit, sends region and store
// heartbeats, and executes PD's operators (transfer leader, change peer, split).

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"sort"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/tidb/pkg/store/mockstore/unistore/pd"
	"github.com/pingcap/tidb/pkg/store/mockstore/unistore/tikv"
	"github.com/pingcap/tidb/pkg/util/codec"
	"google.golang.org/grpc"
)

type region struct {
	meta   *metapb.Region
	leader *metapb.Peer
	diff   int64
}

func (r *region) clone() *region {
	m := *r.meta
	m.Peers = append([]*metapb.Peer(nil), r.meta.Peers...)
	e := *r.meta.RegionEpoch
	m.RegionEpoch = &e
	return &region{meta: &m, leader: r.leader}
}

func (r *region) peerOn(store uint64) *metapb.Peer {
	for _, p := range r.meta.Peers {
		if p.StoreId == store {
			return p
		}
	}
	return nil
}

func decodeBound(b []byte) []byte {
	if len(b) == 0 {
		return nil
	}
	if _, raw, err := codec.DecodeBytes(b, nil); err == nil {
		return raw
	}
	return b // a raw (unencoded) boundary
}

type cluster struct {
	mu       sync.RWMutex
	regions  map[uint64]*region // entries are immutable once published
	stores   map[uint64]*storeRM
	order    []uint64
	term     uint64
	latches  [256]sync.Map // hash -> chan struct{}
	replicas int
}

// storeRM is the view of one store; it implements tikv.RegionManager.
type storeRM struct {
	c    *cluster
	meta *metapb.Store
	pdc  pd.Client
	busy int32
}

var _ tikv.RegionManager = (*storeRM)(nil)

type regCtx struct {
	c *cluster
	r *region
}

func (x *regCtx) Meta() *metapb.Region { return x.r.meta }
func (x *regCtx) Diff() *int64         { return &x.r.diff }
func (x *regCtx) RawStart() []byte     { return decodeBound(x.r.meta.StartKey) }
func (x *regCtx) RawEnd() []byte       { return decodeBound(x.r.meta.EndKey) }

func (x *regCtx) AcquireLatches(hs []uint64) {
	for _, h := range hs {
		for {
			ch := make(chan struct{})
			old, loaded := x.c.latches[h>>56].LoadOrStore(h, ch)
			if !loaded {
				break
			}
			<-old.(chan struct{})
		}
	}
}

func (x *regCtx) ReleaseLatches(hs []uint64) {
	for _, h := range hs {
		if old, ok := x.c.latches[h>>56].LoadAndDelete(h); ok {
			close(old.(chan struct{}))
		}
	}
}

func (s *storeRM) GetStoreIDByAddr(addr string) (uint64, error) {
	for id, st := range s.c.stores {
		if st.meta.Address == addr {
			return id, nil
		}
	}
	return 0, fmt.Errorf("store not match")
}

func (s *storeRM) GetStoreAddrByStoreID(id uint64) (string, error) {
	if st := s.c.stores[id]; st != nil {
		return st.meta.Address, nil
	}
	return "", fmt.Errorf("store not match")
}

func (s *storeRM) GetStoreInfoFromCtx(ctx *kvrpcpb.Context) (string, uint64, *errorpb.Error) {
	if p := ctx.GetPeer(); p != nil && p.GetStoreId() != s.meta.Id {
		return "", 0, storeNotMatch(p.GetStoreId(), s.meta.Id)
	}
	return s.meta.Address, s.meta.Id, nil
}

func storeNotMatch(req, actual uint64) *errorpb.Error {
	return &errorpb.Error{
		Message:       fmt.Sprintf("store not match: request %d, actual %d", req, actual),
		StoreNotMatch: &errorpb.StoreNotMatch{RequestStoreId: req, ActualStoreId: actual},
	}
}

func (s *storeRM) find(ctx *kvrpcpb.Context) (*region, *errorpb.Error) {
	if p := ctx.GetPeer(); p != nil && p.GetStoreId() != s.meta.Id {
		return nil, storeNotMatch(p.GetStoreId(), s.meta.Id)
	}
	s.c.mu.RLock()
	defer s.c.mu.RUnlock()
	r := s.c.regions[ctx.GetRegionId()]
	if r == nil || r.peerOn(s.meta.Id) == nil {
		return nil, &errorpb.Error{
			Message:        fmt.Sprintf("region %d not found", ctx.GetRegionId()),
			RegionNotFound: &errorpb.RegionNotFound{RegionId: ctx.GetRegionId()},
		}
	}
	if r.leader.GetStoreId() != s.meta.Id && !ctx.GetReplicaRead() && !ctx.GetStaleRead() {
		return nil, &errorpb.Error{
			Message:   fmt.Sprintf("peer is not leader for region %d", r.meta.Id),
			NotLeader: &errorpb.NotLeader{RegionId: r.meta.Id, Leader: r.leader},
		}
	}
	a, b := r.meta.RegionEpoch, ctx.GetRegionEpoch()
	if a.GetConfVer() != b.GetConfVer() || a.GetVersion() != b.GetVersion() {
		cur := []*metapb.Region{r.meta}
		// Like TiKV, also report the left sibling, which a split usually created.
		for _, o := range s.c.regions {
			if o != r && len(o.meta.EndKey) > 0 && bytes.Equal(o.meta.EndKey, r.meta.StartKey) {
				cur = append(cur, o.meta)
			}
		}
		return nil, &errorpb.Error{
			Message:       fmt.Sprintf("current epoch of region %d is %s, but you sent %s", r.meta.Id, a, b),
			EpochNotMatch: &errorpb.EpochNotMatch{CurrentRegions: cur},
		}
	}
	return r, nil
}

func (s *storeRM) GetRegionFromCtx(ctx *kvrpcpb.Context) (tikv.RegionCtx, *errorpb.Error) {
	r, e := s.find(ctx)
	if e != nil {
		return nil, e
	}
	return &regCtx{c: s.c, r: r}, nil
}

func (s *storeRM) SplitRegion(req *kvrpcpb.SplitRegionRequest) *kvrpcpb.SplitRegionResponse {
	r, e := s.find(req.Context)
	if e != nil {
		return &kvrpcpb.SplitRegionResponse{RegionError: e}
	}
	keys := req.SplitKeys
	if len(keys) == 0 && len(req.SplitKey) > 0 { //nolint:staticcheck
		keys = [][]byte{req.SplitKey} //nolint:staticcheck
	}
	enc := make([][]byte, len(keys))
	for i, k := range keys {
		if req.IsRawKv && req.Context.GetApiVersion() != kvrpcpb.APIVersion_V2 {
			enc[i] = k
		} else {
			enc[i] = codec.EncodeBytes(nil, k)
		}
	}
	regions, err := s.split(r, enc)
	if err != nil {
		return &kvrpcpb.SplitRegionResponse{RegionError: &errorpb.Error{Message: err.Error()}}
	}
	resp := &kvrpcpb.SplitRegionResponse{Regions: regions}
	if len(regions) == 2 {
		resp.Left, resp.Right = regions[0], regions[1]
	}
	return resp
}

// split cuts r at the encoded keys; the right-most part keeps the region id.
func (s *storeRM) split(r *region, keys [][]byte) ([]*metapb.Region, error) {
	sort.Slice(keys, func(i, j int) bool { return bytes.Compare(keys[i], keys[j]) < 0 })
	var ks [][]byte
	for _, k := range keys {
		if bytes.Compare(k, r.meta.StartKey) <= 0 || (len(r.meta.EndKey) > 0 && bytes.Compare(k, r.meta.EndKey) >= 0) {
			continue
		}
		if len(ks) > 0 && bytes.Equal(ks[len(ks)-1], k) {
			continue
		}
		ks = append(ks, k)
	}
	if len(ks) == 0 {
		return nil, fmt.Errorf("no valid key found for split")
	}
	ids, err := s.pdc.AskBatchSplit(context.Background(), r.meta, len(ks))
	if err != nil {
		return nil, err
	}
	s.c.mu.Lock()
	cur := s.c.regions[r.meta.Id]
	if cur != r {
		s.c.mu.Unlock()
		return nil, fmt.Errorf("region %d changed while it was split", r.meta.Id)
	}
	ver := r.meta.RegionEpoch.Version + uint64(len(ks))
	start := r.meta.StartKey
	var made []*region
	for i, k := range ks {
		id := ids.Ids[i]
		m := &metapb.Region{
			Id: id.NewRegionId, StartKey: start, EndKey: k,
			RegionEpoch: &metapb.RegionEpoch{ConfVer: r.meta.RegionEpoch.ConfVer, Version: ver},
		}
		n := &region{meta: m}
		for j, p := range r.meta.Peers {
			np := &metapb.Peer{Id: id.NewPeerIds[j], StoreId: p.StoreId, Role: p.Role}
			m.Peers = append(m.Peers, np)
			if p.StoreId == r.leader.StoreId {
				n.leader = np
			}
		}
		made = append(made, n)
		start = k
	}
	last := r.clone()
	last.meta.StartKey = start
	last.meta.RegionEpoch.Version = ver
	made = append(made, last)
	out := make([]*metapb.Region, len(made))
	for i, n := range made {
		s.c.regions[n.meta.Id] = n
		out[i] = n.meta
	}
	s.c.mu.Unlock()
	if err := s.pdc.ReportBatchSplit(context.Background(), out); err != nil {
		log.Printf("report batch split: %v", err)
	}
	for _, n := range made {
		s.c.heartbeat(n)
	}
	return out, nil
}

func (s *storeRM) Close() error { return nil }

func (c *cluster) heartbeat(r *region) {
	st := c.stores[r.leader.GetStoreId()]
	if st == nil {
		return
	}
	st.pdc.ReportRegion(&pdpb.RegionHeartbeatRequest{
		Region: r.meta, Leader: r.leader, Term: c.term, ApproximateSize: 1, ApproximateKeys: 1,
		Interval: &pdpb.TimeInterval{StartTimestamp: uint64(time.Now().Unix() - 1), EndTimestamp: uint64(time.Now().Unix())},
	})
}

func (c *cluster) snapshot() []*region {
	c.mu.RLock()
	defer c.mu.RUnlock()
	rs := make([]*region, 0, len(c.regions))
	for _, r := range c.regions {
		rs = append(rs, r)
	}
	return rs
}

// bootstrap registers the stores and the first region with PD.
func (c *cluster) bootstrap(metas []*metapb.Store, pdcs []pd.Client) error {
	ctx := context.Background()
	booted, err := pdcs[0].IsBootstrapped(ctx)
	if err != nil {
		return err
	}
	for i, m := range metas {
		if m.Id, err = pdcs[0].AllocID(ctx); err != nil {
			return err
		}
		c.stores[m.Id] = &storeRM{c: c, meta: m, pdc: pdcs[i]}
		c.order = append(c.order, m.Id)
	}
	if booted {
		return fmt.Errorf("PD is bootstrapped already: this playground keeps no region meta, start with an empty PD")
	}
	rid, err := pdcs[0].AllocID(ctx)
	if err != nil {
		return err
	}
	pid, err := pdcs[0].AllocID(ctx)
	if err != nil {
		return err
	}
	first := &region{meta: &metapb.Region{Id: rid, RegionEpoch: &metapb.RegionEpoch{ConfVer: 1, Version: 1},
		Peers: []*metapb.Peer{{Id: pid, StoreId: metas[0].Id}}}}
	first.leader = first.meta.Peers[0]
	c.regions[rid] = first
	resp, err := pdcs[0].Bootstrap(ctx, metas[0], first.meta)
	if err != nil {
		return err
	}
	if e := resp.GetHeader().GetError(); e != nil {
		return fmt.Errorf("bootstrap: %s", e)
	}
	for i, m := range metas {
		if err := pdcs[i].PutStore(ctx, m); err != nil {
			return err
		}
	}
	if c.replicas > 1 { // give the first region a peer on each store immediately
		n := first.clone()
		for _, m := range metas[1:min(c.replicas, len(metas))] {
			id, err := pdcs[0].AllocID(ctx)
			if err != nil {
				return err
			}
			n.meta.Peers = append(n.meta.Peers, &metapb.Peer{Id: id, StoreId: m.Id})
			n.meta.RegionEpoch.ConfVer++
		}
		c.regions[rid] = n
	}
	for i := range metas {
		st := c.stores[metas[i].Id]
		st.pdc.SetRegionHeartbeatResponseHandler(st.onHeartbeatResp)
		go st.storeHeartbeats()
	}
	go func() {
		for {
			for _, r := range c.snapshot() {
				c.heartbeat(r)
			}
			time.Sleep(2 * time.Second)
		}
	}()
	return nil
}

func (s *storeRM) storeHeartbeats() {
	start := uint32(time.Now().Unix())
	for {
		n, l := 0, 0
		for _, r := range s.c.snapshot() {
			if r.peerOn(s.meta.Id) != nil {
				n++
			}
			if r.leader.StoreId == s.meta.Id {
				l++
			}
		}
		now := uint64(time.Now().Unix())
		err := s.pdc.StoreHeartbeat(context.Background(), &pdpb.StoreStats{
			StoreId: s.meta.Id, Capacity: 1 << 40, Available: 1 << 39, UsedSize: 1 << 20,
			RegionCount: uint32(n), StartTime: start,
			Interval: &pdpb.TimeInterval{StartTimestamp: now - 2, EndTimestamp: now},
		})
		if err != nil {
			log.Printf("store %d heartbeat: %v", s.meta.Id, err)
		}
		time.Sleep(2 * time.Second)
	}
}

// reportResolvedTS reports the min resolved timestamp to PD, like TiKV's resolved-ts worker.
func (s *storeRM) reportResolvedTS(cc *grpc.ClientConn, clusterID uint64) {
	for {
		_, _ = pdpb.NewPDClient(cc).ReportMinResolvedTS(context.Background(), &pdpb.ReportMinResolvedTsRequest{
			Header: &pdpb.RequestHeader{ClusterId: clusterID}, StoreId: s.meta.Id,
			MinResolvedTs: uint64(time.Now().Add(-time.Second).UnixMilli()) << 18,
		})
		time.Sleep(time.Second)
	}
}

func (s *storeRM) onHeartbeatResp(resp *pdpb.RegionHeartbeatResponse) {
	s.c.mu.RLock()
	r := s.c.regions[resp.GetRegionId()]
	s.c.mu.RUnlock()
	if r == nil {
		return
	}
	if e := resp.GetRegionEpoch(); e != nil && (e.ConfVer != r.meta.RegionEpoch.ConfVer || e.Version != r.meta.RegionEpoch.Version) {
		return
	}
	switch {
	case resp.TransferLeader != nil:
		s.c.transferLeader(r, resp.TransferLeader.GetPeer().GetStoreId())
	case resp.ChangePeer != nil:
		s.c.changePeers(r, []*pdpb.ChangePeer{resp.ChangePeer})
	case resp.ChangePeerV2 != nil:
		s.c.changePeers(r, resp.ChangePeerV2.Changes)
	case resp.SplitRegion != nil:
		if len(resp.SplitRegion.Keys) > 0 {
			go func() {
				if _, err := s.split(r, resp.SplitRegion.Keys); err != nil {
					log.Printf("PD's operator failed to split region %d: %v", r.meta.Id, err)
				}
			}()
		}
	case resp.Merge != nil:
		log.Printf("ignoring PD's operator to merge region %d", r.meta.Id)
	}
}

func (c *cluster) transferLeader(r *region, store uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.regions[r.meta.Id] != r || r.peerOn(store) == nil {
		return
	}
	n := r.clone()
	n.leader = n.peerOn(store)
	c.term++
	c.regions[r.meta.Id] = n
	go c.heartbeat(n)
}

func (c *cluster) changePeers(r *region, changes []*pdpb.ChangePeer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.regions[r.meta.Id] != r {
		return
	}
	n := r.clone()
	for _, ch := range changes {
		p := *ch.Peer
		switch ch.ChangeType {
		case eraftpb.ConfChangeType_AddNode, eraftpb.ConfChangeType_AddLearnerNode:
			if old := n.peerOn(p.StoreId); old != nil {
				q := *old
				q.Role = p.Role
				for i := range n.meta.Peers {
					if n.meta.Peers[i] == old {
						n.meta.Peers[i] = &q
					}
				}
			} else {
				n.meta.Peers = append(n.meta.Peers, &p)
			}
			n.meta.RegionEpoch.ConfVer++
		case eraftpb.ConfChangeType_RemoveNode:
			for i, q := range n.meta.Peers {
				if q.StoreId == p.StoreId {
					n.meta.Peers = append(n.meta.Peers[:i], n.meta.Peers[i+1:]...)
					n.meta.RegionEpoch.ConfVer++
					break
				}
			}
		}
	}
	if len(n.meta.Peers) == 0 {
		return
	}
	if n.leader = n.peerOn(r.leader.StoreId); n.leader == nil {
		n.leader = n.meta.Peers[0]
	}
	c.regions[r.meta.Id] = n
	go c.heartbeat(n)
}
