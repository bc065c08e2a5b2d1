// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/errorpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/pingcap/tidb/pkg/store/mockstore/unistore/tikv"
	"github.com/pingcap/tidb/pkg/util/codec"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// rawKV mirrors the unexported raw interface of client-go's mocktikv engine.
type rawKV interface {
	RawGet(cf string, key []byte) []byte
	RawPut(cf string, key, value []byte)
	RawDelete(cf string, key []byte)
	RawDeleteRange(cf string, startKey, endKey []byte)
	RawCompareAndSwap(cf string, key, expectedValue, newvalue []byte) ([]byte, bool, error)
	RawChecksum(cf string, startKey, endKey []byte) (uint64, uint64, uint64, error)
}

type storeServer struct {
	*tikv.Server
	rm  *storeRM
	raw rawKV
	ttl *ttlMap
	rsc func(cf string, start, end []byte, limit int, reverse bool) []*kvrpcpb.KvPair
}

type ttlMap struct {
	mu sync.Mutex
	m  map[string]time.Time
}

func (t *ttlMap) set(cf string, k []byte, ttl uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if ttl == 0 {
		delete(t.m, cf+"\x00"+string(k))
	} else {
		t.m[cf+"\x00"+string(k)] = time.Now().Add(time.Duration(ttl) * time.Second)
	}
}

func (t *ttlMap) left(cf string, k []byte) (d time.Duration, has bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	at, ok := t.m[cf+"\x00"+string(k)]
	return time.Until(at), ok
}

// regionFor returns the region of a raw request and checks that it contains the keys.
func (s *storeServer) regionFor(ctx *kvrpcpb.Context, keys ...[]byte) (*region, *errorpb.Error) {
	r, e := s.rm.find(ctx)
	if e != nil {
		return nil, e
	}
	for _, k := range keys {
		if !inRegion(ctx, r, k) {
			return nil, &errorpb.Error{
				Message:        fmt.Sprintf("key %x is not in region %d", k, r.meta.Id),
				KeyNotInRegion: &errorpb.KeyNotInRegion{Key: k, RegionId: r.meta.Id, StartKey: r.meta.StartKey, EndKey: r.meta.EndKey},
			}
		}
	}
	return r, nil
}

func encRaw(ctx *kvrpcpb.Context, k []byte) []byte {
	if ctx.GetApiVersion() == kvrpcpb.APIVersion_V2 {
		return codec.EncodeBytes(nil, k)
	}
	return k
}

func inRegion(ctx *kvrpcpb.Context, r *region, k []byte) bool {
	k = encRaw(ctx, k)
	return bytes.Compare(k, r.meta.StartKey) >= 0 && (len(r.meta.EndKey) == 0 || bytes.Compare(k, r.meta.EndKey) < 0)
}

func bounds(ctx *kvrpcpb.Context, r *region) (lo, hi []byte) {
	if ctx.GetApiVersion() == kvrpcpb.APIVersion_V2 {
		return decodeBound(r.meta.StartKey), decodeBound(r.meta.EndKey)
	}
	return r.meta.StartKey, r.meta.EndKey
}

func (s *storeServer) get(cf string, k []byte) []byte {
	if d, ok := s.ttl.left(cf, k); ok && d <= 0 {
		return nil
	}
	return s.raw.RawGet(cf, k)
}

// deleteExpired removes expired keys from the engine, whose checksum ignores TTLs.
func (s *storeServer) deleteExpired() {
	s.ttl.mu.Lock()
	defer s.ttl.mu.Unlock()
	for name, at := range s.ttl.m {
		if time.Until(at) <= 0 {
			cf, key, _ := bytes.Cut([]byte(name), []byte{0})
			s.raw.RawDelete(string(cf), key)
			delete(s.ttl.m, name)
		}
	}
}

func (s *storeServer) RawGet(_ context.Context, q *kvrpcpb.RawGetRequest) (*kvrpcpb.RawGetResponse, error) {
	if _, e := s.regionFor(q.Context, q.Key); e != nil {
		return &kvrpcpb.RawGetResponse{RegionError: e}, nil
	}
	v := s.get(q.Cf, q.Key)
	return &kvrpcpb.RawGetResponse{Value: v, NotFound: v == nil}, nil
}

func (s *storeServer) RawGetKeyTTL(_ context.Context, q *kvrpcpb.RawGetKeyTTLRequest) (*kvrpcpb.RawGetKeyTTLResponse, error) {
	if _, e := s.regionFor(q.Context, q.Key); e != nil {
		return &kvrpcpb.RawGetKeyTTLResponse{RegionError: e}, nil
	}
	if s.get(q.Cf, q.Key) == nil {
		return &kvrpcpb.RawGetKeyTTLResponse{NotFound: true}, nil
	}
	d, ok := s.ttl.left(q.Cf, q.Key)
	if !ok {
		return &kvrpcpb.RawGetKeyTTLResponse{}, nil
	}
	return &kvrpcpb.RawGetKeyTTLResponse{Ttl: uint64((d + time.Second - 1) / time.Second)}, nil
}

func (s *storeServer) RawBatchGet(_ context.Context, q *kvrpcpb.RawBatchGetRequest) (*kvrpcpb.RawBatchGetResponse, error) {
	if _, e := s.regionFor(q.Context, q.Keys...); e != nil {
		return &kvrpcpb.RawBatchGetResponse{RegionError: e}, nil
	}
	resp := &kvrpcpb.RawBatchGetResponse{}
	for _, k := range q.Keys {
		if v := s.get(q.Cf, k); v != nil {
			resp.Pairs = append(resp.Pairs, &kvrpcpb.KvPair{Key: k, Value: v})
		}
	}
	return resp, nil
}

func (s *storeServer) RawPut(_ context.Context, q *kvrpcpb.RawPutRequest) (*kvrpcpb.RawPutResponse, error) {
	if _, e := s.regionFor(q.Context, q.Key); e != nil {
		return &kvrpcpb.RawPutResponse{RegionError: e}, nil
	}
	s.raw.RawPut(q.Cf, q.Key, q.Value)
	s.ttl.set(q.Cf, q.Key, q.Ttl)
	return &kvrpcpb.RawPutResponse{}, nil
}

func (s *storeServer) RawBatchPut(_ context.Context, q *kvrpcpb.RawBatchPutRequest) (*kvrpcpb.RawBatchPutResponse, error) {
	for _, p := range q.Pairs {
		if _, e := s.regionFor(q.Context, p.Key); e != nil {
			return &kvrpcpb.RawBatchPutResponse{RegionError: e}, nil
		}
	}
	for i, p := range q.Pairs {
		s.raw.RawPut(q.Cf, p.Key, p.Value)
		ttl := q.Ttl //nolint:staticcheck
		if len(q.Ttls) == 1 {
			ttl = q.Ttls[0]
		} else if i < len(q.Ttls) {
			ttl = q.Ttls[i]
		}
		s.ttl.set(q.Cf, p.Key, ttl)
	}
	return &kvrpcpb.RawBatchPutResponse{}, nil
}

func (s *storeServer) RawDelete(_ context.Context, q *kvrpcpb.RawDeleteRequest) (*kvrpcpb.RawDeleteResponse, error) {
	if _, e := s.regionFor(q.Context, q.Key); e != nil {
		return &kvrpcpb.RawDeleteResponse{RegionError: e}, nil
	}
	s.raw.RawDelete(q.Cf, q.Key)
	s.ttl.set(q.Cf, q.Key, 0)
	return &kvrpcpb.RawDeleteResponse{}, nil
}

func (s *storeServer) RawBatchDelete(_ context.Context, q *kvrpcpb.RawBatchDeleteRequest) (*kvrpcpb.RawBatchDeleteResponse, error) {
	if _, e := s.regionFor(q.Context, q.Keys...); e != nil {
		return &kvrpcpb.RawBatchDeleteResponse{RegionError: e}, nil
	}
	for _, k := range q.Keys {
		s.raw.RawDelete(q.Cf, k)
		s.ttl.set(q.Cf, k, 0)
	}
	return &kvrpcpb.RawBatchDeleteResponse{}, nil
}

func (s *storeServer) RawDeleteRange(_ context.Context, q *kvrpcpb.RawDeleteRangeRequest) (*kvrpcpb.RawDeleteRangeResponse, error) {
	if _, e := s.regionFor(q.Context, q.StartKey); e != nil {
		return &kvrpcpb.RawDeleteRangeResponse{RegionError: e}, nil
	}
	s.raw.RawDeleteRange(q.Cf, q.StartKey, q.EndKey)
	return &kvrpcpb.RawDeleteRangeResponse{}, nil
}

func (s *storeServer) scan(ctx *kvrpcpb.Context, r *region, cf string, start, end []byte, limit int, keyOnly, reverse bool) []*kvrpcpb.KvPair {
	lo, hi := bounds(ctx, r)
	if reverse {
		start, end = end, start // now start <= end
	}
	if bytes.Compare(start, lo) < 0 {
		start = lo
	}
	if len(hi) > 0 && (len(end) == 0 || bytes.Compare(end, hi) > 0) {
		end = hi
	}
	var out []*kvrpcpb.KvPair
	for _, p := range s.rsc(cf, start, end, 1<<30, reverse) {
		if d, ok := s.ttl.left(cf, p.Key); ok && d <= 0 {
			continue
		}
		if len(out) >= limit {
			break
		}
		if keyOnly {
			p.Value = nil
		}
		out = append(out, p)
	}
	return out
}

func (s *storeServer) RawScan(_ context.Context, q *kvrpcpb.RawScanRequest) (*kvrpcpb.RawScanResponse, error) {
	r, e := s.regionFor(q.Context)
	if e != nil {
		return &kvrpcpb.RawScanResponse{RegionError: e}, nil
	}
	return &kvrpcpb.RawScanResponse{Kvs: s.scan(q.Context, r, q.Cf, q.StartKey, q.EndKey, int(q.Limit), q.KeyOnly, q.Reverse)}, nil
}

func (s *storeServer) RawBatchScan(_ context.Context, q *kvrpcpb.RawBatchScanRequest) (*kvrpcpb.RawBatchScanResponse, error) {
	r, e := s.regionFor(q.Context)
	if e != nil {
		return &kvrpcpb.RawBatchScanResponse{RegionError: e}, nil
	}
	resp := &kvrpcpb.RawBatchScanResponse{}
	for _, g := range q.Ranges {
		resp.Kvs = append(resp.Kvs, s.scan(q.Context, r, q.Cf, g.StartKey, g.EndKey, int(q.EachLimit), q.KeyOnly, q.Reverse)...)
	}
	return resp, nil
}

var casMu sync.Mutex

func (s *storeServer) RawCompareAndSwap(_ context.Context, q *kvrpcpb.RawCASRequest) (*kvrpcpb.RawCASResponse, error) {
	if _, e := s.regionFor(q.Context, q.Key); e != nil {
		return &kvrpcpb.RawCASResponse{RegionError: e}, nil
	}
	casMu.Lock()
	defer casMu.Unlock()
	old := s.get(q.Cf, q.Key)
	resp := &kvrpcpb.RawCASResponse{PreviousNotExist: old == nil, PreviousValue: old}
	if (q.PreviousNotExist && old == nil) || (!q.PreviousNotExist && old != nil && bytes.Equal(old, q.PreviousValue)) {
		resp.Succeed = true
		s.raw.RawPut(q.Cf, q.Key, q.Value)
		s.ttl.set(q.Cf, q.Key, q.Ttl)
	}
	return resp, nil
}

func (s *storeServer) RawChecksum(_ context.Context, q *kvrpcpb.RawChecksumRequest) (*kvrpcpb.RawChecksumResponse, error) {
	r, e := s.regionFor(q.Context)
	if e != nil {
		return &kvrpcpb.RawChecksumResponse{RegionError: e}, nil
	}
	lo, hi := bounds(q.Context, r)
	resp := &kvrpcpb.RawChecksumResponse{}
	for _, g := range q.Ranges {
		st, en := g.StartKey, g.EndKey
		if bytes.Compare(st, lo) < 0 {
			st = lo
		}
		if len(hi) > 0 && (len(en) == 0 || bytes.Compare(en, hi) > 0) {
			en = hi
		}
		s.deleteExpired()
		c, n, b, err := s.raw.RawChecksum("", st, en)
		if err != nil {
			resp.Error = err.Error()
			return resp, nil
		}
		resp.Checksum ^= c
		resp.TotalKvs += n
		resp.TotalBytes += b
	}
	return resp, nil
}

func (s *storeServer) GetStoreSafeTS(context.Context, *kvrpcpb.StoreSafeTSRequest) (*kvrpcpb.StoreSafeTSResponse, error) {
	return &kvrpcpb.StoreSafeTSResponse{SafeTs: uint64(time.Now().Add(-time.Second).UnixMilli()) << 18}, nil
}

// KvScanLock applies the request's key range. Unistore ignores it, so a paging client would never finish.
func (s *storeServer) KvScanLock(ctx context.Context, q *kvrpcpb.ScanLockRequest) (*kvrpcpb.ScanLockResponse, error) {
	all := *q
	all.Limit = 1<<31 - 1
	if scanLockExclusive && all.MaxVersion != 1<<64-1 {
		all.MaxVersion++
	}
	resp, err := s.Server.KvScanLock(ctx, &all)
	if err != nil || resp.RegionError != nil || resp.Error != nil {
		return resp, err
	}
	var keep []*kvrpcpb.LockInfo
	for _, l := range resp.Locks {
		if bytes.Compare(l.Key, q.StartKey) < 0 || (len(q.EndKey) > 0 && bytes.Compare(l.Key, q.EndKey) >= 0) {
			continue
		}
		if q.Limit > 0 && len(keep) >= int(q.Limit) {
			break
		}
		keep = append(keep, l)
	}
	resp.Locks = keep
	return resp, nil
}

const scanLockExclusive = true

func (s *storeServer) feedback() *kvrpcpb.HealthFeedback {
	return &kvrpcpb.HealthFeedback{StoreId: s.rm.meta.Id, FeedbackSeqNo: uint64(time.Now().UnixNano()), SlowScore: 1}
}

func (s *storeServer) GetHealthFeedback(context.Context, *kvrpcpb.GetHealthFeedbackRequest) (*kvrpcpb.GetHealthFeedbackResponse, error) {
	return &kvrpcpb.GetHealthFeedbackResponse{HealthFeedback: s.feedback()}, nil
}

func (s *storeServer) BroadcastTxnStatus(context.Context, *kvrpcpb.BroadcastTxnStatusRequest) (*kvrpcpb.BroadcastTxnStatusResponse, error) {
	return &kvrpcpb.BroadcastTxnStatusResponse{}, nil
}

// BatchCommands dispatches every command by reflection, because unistore's implementation drops
// CheckSecondaryLocks, Flush, BufferBatchGet and others.

type batchCmd struct {
	method reflect.Method
	wrap   reflect.Type // *BatchCommandsResponse_Response_X (elem)
}

var batchTable = func() map[string]batchCmd {
	t := map[string]batchCmd{}
	st := reflect.TypeOf(&storeServer{})
	for _, w := range (*tikvpb.BatchCommandsResponse_Response)(nil).XXX_OneofWrappers() {
		wt := reflect.TypeOf(w).Elem()
		name := strings.TrimPrefix(wt.Name(), "BatchCommandsResponse_Response_")
		for _, cand := range []string{"Kv" + name, name, "KV" + name} {
			if m, ok := st.MethodByName(cand); ok {
				t[name] = batchCmd{m, wt}
				break
			}
		}
	}
	return t
}()

func (s *storeServer) execute(ctx context.Context, req *tikvpb.BatchCommandsRequest_Request) (resp *tikvpb.BatchCommandsResponse_Response, err error) {
	if e, ok := req.Cmd.(*tikvpb.BatchCommandsRequest_Request_Empty); ok {
		if d := e.Empty.GetDelayTime(); d > 0 {
			time.Sleep(time.Duration(d) * time.Millisecond)
		}
		return &tikvpb.BatchCommandsResponse_Response{Cmd: &tikvpb.BatchCommandsResponse_Response_Empty{
			Empty: &tikvpb.BatchCommandsEmptyResponse{TestId: e.Empty.GetTestId()}}}, nil
	}
	rv := reflect.ValueOf(req.Cmd)
	if !rv.IsValid() {
		return nil, status.Error(codes.InvalidArgument, "empty command")
	}
	name := strings.TrimPrefix(rv.Elem().Type().Name(), "BatchCommandsRequest_Request_")
	cmd, ok := batchTable[name]
	if !ok {
		return nil, status.Errorf(codes.Unimplemented, "batch command %s not implemented", name)
	}
	defer func() {
		if p := recover(); p != nil {
			err = status.Errorf(codes.Unimplemented, "batch command %s: %v", name, p)
		}
	}()
	w := reflect.New(cmd.wrap)
	if r := s.strictKeys(rv.Elem().Field(0).Interface(), cmd.method.Type.Out(0)); r != nil {
		w.Elem().Field(0).Set(reflect.ValueOf(r))
	} else {
		out := cmd.method.Func.Call([]reflect.Value{reflect.ValueOf(s), reflect.ValueOf(ctx), rv.Elem().Field(0)})
		if e, _ := out[1].Interface().(error); e != nil {
			return nil, e
		}
		w.Elem().Field(0).Set(out[0])
	}
	resp = &tikvpb.BatchCommandsResponse_Response{}
	reflect.ValueOf(resp).Elem().FieldByName("Cmd").Set(w)
	return resp, nil
}

func (s *storeServer) BatchCommands(stream tikvpb.Tikv_BatchCommandsServer) error {
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	type item struct {
		id   uint64
		resp *tikvpb.BatchCommandsResponse_Response
	}
	ch := make(chan item, 1024)
	go func() {
		for {
			b, err := stream.Recv()
			if err != nil {
				if errors.Is(err, io.EOF) {
					err = nil
				}
				cancel(err)
				return
			}
			for i, req := range b.Requests {
				go func(id uint64, req *tikvpb.BatchCommandsRequest_Request) {
					resp, err := s.execute(ctx, req)
					if err != nil {
						log.Printf("store %d: %v", s.rm.meta.Id, err)
						cancel(err)
						return
					}
					select {
					case ch <- item{id, resp}:
					case <-ctx.Done():
					}
				}(b.RequestIds[i], req)
			}
		}
	}()
	var lastFeedback time.Time
	for {
		out := &tikvpb.BatchCommandsResponse{}
		select {
		case it := <-ch:
			out.RequestIds = append(out.RequestIds, it.id)
			out.Responses = append(out.Responses, it.resp)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	more:
		for len(out.Responses) < 128 {
			select {
			case it := <-ch:
				out.RequestIds = append(out.RequestIds, it.id)
				out.Responses = append(out.Responses, it.resp)
			default:
				break more
			}
		}
		for _, r := range out.Responses {
			if _, ok := r.Cmd.(*tikvpb.BatchCommandsResponse_Response_GetHealthFeedback); ok {
				out.HealthFeedback = s.feedback()
			}
		}
		if time.Since(lastFeedback) > time.Second {
			out.HealthFeedback, lastFeedback = s.feedback(), time.Now()
		}
		if err := stream.Send(out); err != nil {
			return err
		}
	}
}

// strictKeys adds the KeyNotInRegion check of TiKV's raftstore, which unistore lacks.
// It returns the response (of the handler's type) carrying the error, or nil.
func (s *storeServer) strictKeys(req any, resp reflect.Type) any {
	v := reflect.ValueOf(req)
	if v.Kind() != reflect.Pointer || v.Elem().Kind() != reflect.Struct {
		return nil
	}
	v = v.Elem()
	cf := v.FieldByName("Context")
	if !cf.IsValid() {
		return nil
	}
	ctx, _ := cf.Interface().(*kvrpcpb.Context)
	name := v.Type().Name()
	if ctx == nil || ctx.RegionId == 0 || strings.HasPrefix(name, "Raw") || strings.HasPrefix(name, "SplitRegion") {
		return nil
	}
	var keys [][]byte
	if f := v.FieldByName("Key"); f.IsValid() {
		if k, ok := f.Interface().([]byte); ok {
			keys = append(keys, k)
		}
	}
	if f := v.FieldByName("Keys"); f.IsValid() {
		if ks, ok := f.Interface().([][]byte); ok {
			keys = append(keys, ks...)
		}
	}
	if f := v.FieldByName("Mutations"); f.IsValid() {
		if ms, ok := f.Interface().([]*kvrpcpb.Mutation); ok {
			for _, m := range ms {
				keys = append(keys, m.Key)
			}
		}
	}
	if q, ok := req.(*kvrpcpb.CheckTxnStatusRequest); ok {
		keys = append(keys, q.PrimaryKey)
	}
	if q, ok := req.(*kvrpcpb.TxnHeartBeatRequest); ok {
		keys = append(keys, q.PrimaryLock)
	}
	r, e := s.rm.find(ctx)
	if e != nil {
		return nil // the handler reports it
	}
	for _, k := range keys {
		ek := codec.EncodeBytes(nil, k)
		if bytes.Compare(ek, r.meta.StartKey) < 0 || (len(r.meta.EndKey) > 0 && bytes.Compare(ek, r.meta.EndKey) >= 0) {
			out := reflect.New(resp.Elem())
			f := out.Elem().FieldByName("RegionError")
			if !f.IsValid() {
				return nil
			}
			f.Set(reflect.ValueOf(&errorpb.Error{
				Message:        fmt.Sprintf("key %x is not in region %d", k, r.meta.Id),
				KeyNotInRegion: &errorpb.KeyNotInRegion{Key: k, RegionId: r.meta.Id, StartKey: r.meta.StartKey, EndKey: r.meta.EndKey},
			}))
			return out.Interface()
		}
	}
	return nil
}

var unaryResp = func() map[string]reflect.Type {
	t := map[string]reflect.Type{}
	st := reflect.TypeOf(&storeServer{})
	for i := 0; i < st.NumMethod(); i++ {
		m := st.Method(i)
		if m.Type.NumOut() == 2 && m.Type.NumIn() == 3 && m.Type.Out(0).Kind() == reflect.Pointer {
			t[m.Name] = m.Type.Out(0)
		}
	}
	return t
}()

func strictUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, h grpc.UnaryHandler) (any, error) {
	if s, ok := info.Server.(*storeServer); ok {
		if t := unaryResp[info.FullMethod[strings.LastIndexByte(info.FullMethod, '/')+1:]]; t != nil {
			if r := s.strictKeys(req, t); r != nil {
				return r, nil
			}
		}
	}
	return recoverUnary(ctx, req, info, h)
}

func recoverUnary(ctx context.Context, req any, info *grpc.UnaryServerInfo, h grpc.UnaryHandler) (resp any, err error) {
	defer func() {
		if p := recover(); p != nil {
			err = status.Errorf(codes.Unimplemented, "%s: %v", info.FullMethod, p)
		}
	}()
	return h(ctx, req)
}

func recoverStream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, h grpc.StreamHandler) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = status.Errorf(codes.Unimplemented, "%s: %v", info.FullMethod, p)
		}
	}()
	return h(srv, ss)
}

var _ = metapb.Store{}
