// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/tikv/client-go/v2/util/codec"
	"github.com/tikv/pd/client/clients/router"
	pdhttp "github.com/tikv/pd/client/http"
)

// PD's HTTP API, through the client that TiDB uses.
func httpCases() []testCase {
	return []testCase{
		{"[PD-080] the HTTP API returns the members and the leader", everyAPI, func(t *caseRun) {
			client := t.connectHTTP()
			members, err := client.GetMembers(t.ctx)
			t.must("GetMembers", err)
			leader, err := client.GetLeader(t.ctx)
			t.must("GetLeader", err)
			t.equal("GetMembers: leader", members.Leader.GetMemberId(), leader.GetMemberId())
			health, err := client.GetHealthStatus(t.ctx)
			t.must("GetHealthStatus", err)
			t.equal("GetHealthStatus", len(health), len(members.Members))
			about, err := client.GetCluster(t.ctx)
			t.must("GetCluster", err)
			t.equal("GetCluster", about.GetId(), t.connectPD().GetClusterID(t.ctx))
		}},
		{"[PD-081] the HTTP API returns regions, their siblings and statistics", everyAPI, func(t *caseRun) {
			client, keys := t.connectHTTP(), t.keys(3)
			t.must("split", t.requestSplit(keys...))
			all, err := client.GetRegions(t.ctx)
			t.must("GetRegions", err)
			t.isTrue("GetRegions: count", all.Count >= 4 && int(all.Count) == len(all.Regions), all.Count)
			region := all.Regions[slices.IndexFunc(all.Regions, func(r pdhttp.RegionInfo) bool { return r.StartKey != "" })]
			byID, err := client.GetRegionByID(t.ctx, uint64(region.ID))
			t.must("GetRegionByID", err)
			t.equal("GetRegionByID", byID.StartKey, region.StartKey)
			start, err := hex.DecodeString(region.StartKey)
			t.must("decode the key", err)
			byKey, err := client.GetRegionByKey(t.ctx, start)
			t.must("GetRegionByKey", err)
			t.equal("GetRegionByKey", byKey.ID, region.ID)
			from, err := client.GetRegionsByKeyRange(t.ctx, router.NewKeyRange(start, nil), 2)
			t.must("GetRegionsByKeyRange", err)
			t.isTrue("GetRegionsByKeyRange", from.Count > 0 && from.Regions[0].ID == region.ID, from)
			var siblings pdhttp.RegionsInfo
			t.must("siblings", json.Unmarshal(t.requestHTTP("GET", fmt.Sprint("regions/sibling/", region.ID), nil), &siblings))
			t.isTrue("siblings", slices.ContainsFunc(siblings.Regions, func(r pdhttp.RegionInfo) bool { return r.EndKey == region.StartKey }), siblings)
			status, err := client.GetRegionStatusByKeyRange(t.ctx, router.NewKeyRange(nil, nil), false)
			t.must("GetRegionStatusByKeyRange", err)
			t.isTrue("GetRegionStatusByKeyRange", status.Count >= int(all.Count) && status.StorageSize > 0, status)
		}},
		{"[PD-081] the HTTP API returns stores, their labels and hot regions", everyAPI, func(t *caseRun) {
			client := t.connectHTTP()
			stores, err := client.GetStores(t.ctx)
			t.must("GetStores", err)
			id := stores.Stores[0].Store.ID
			t.must("SetStoreLabels", client.SetStoreLabels(t.ctx, id, map[string]string{"disk": "fast"}))
			labels := func() []pdhttp.StoreLabel {
				store, err := client.GetStore(t.ctx, uint64(id))
				t.must("GetStore", err)
				return store.Store.Labels
			}
			has := func(label pdhttp.StoreLabel) bool { return label.Key == "disk" && label.Value == "fast" }
			t.isTrue("GetStore: with a label", slices.ContainsFunc(labels(), has), labels())
			t.must("DeleteStoreLabel", client.DeleteStoreLabel(t.ctx, id, "disk"))
			t.isTrue("GetStore: without it", !slices.ContainsFunc(labels(), has), labels())
			for name, get := range map[string]func() (*pdhttp.StoreHotPeersInfos, error){
				"GetHotReadRegions":  func() (*pdhttp.StoreHotPeersInfos, error) { return client.GetHotReadRegions(t.ctx) },
				"GetHotWriteRegions": func() (*pdhttp.StoreHotPeersInfos, error) { return client.GetHotWriteRegions(t.ctx) },
			} {
				hot, err := get()
				t.must(name, err)
				t.isTrue(name, hot.AsLeader[uint64(id)] != nil, hot)
			}
			least, byStore, err := client.GetMinResolvedTSByStoresIDs(t.ctx, []uint64{uint64(id)})
			t.must("GetMinResolvedTSByStoresIDs", err)
			t.isTrue("GetMinResolvedTSByStoresIDs", least > 0 && byStore[uint64(id)] == least, byStore)
		}},
		{"[PD-081] placement rules and groups can be set, read and deleted", everyAPI, func(t *caseRun) {
			client, keys := t.connectHTTP(), t.keys(2)
			start, end := codec.EncodeBytes(nil, keys[0]), codec.EncodeBytes(nil, keys[1])
			rule := &pdhttp.Rule{GroupID: "interop", ID: "one", StartKeyHex: hex.EncodeToString(start), EndKeyHex: hex.EncodeToString(end), Role: pdhttp.Voter, Count: 3}
			t.must("SetPlacementRule", client.SetPlacementRule(t.ctx, rule))
			got, err := client.GetPlacementRule(t.ctx, "interop", "one")
			t.must("GetPlacementRule", err)
			t.equal("GetPlacementRule", strings.ToLower(got.StartKeyHex), rule.StartKeyHex)
			t.must("SetPlacementRuleGroup", client.SetPlacementRuleGroup(t.ctx, &pdhttp.RuleGroup{ID: "interop", Index: 7}))
			group, err := client.GetPlacementRuleGroupByID(t.ctx, "interop")
			t.must("GetPlacementRuleGroupByID", err)
			t.equal("GetPlacementRuleGroupByID", group.Index, 7)
			bundle, err := client.GetPlacementRuleBundleByGroup(t.ctx, "interop")
			t.must("GetPlacementRuleBundleByGroup", err)
			t.isTrue("GetPlacementRuleBundleByGroup", bundle.Index == 7 && len(bundle.Rules) == 1, bundle)
			remove := []*pdhttp.RuleOp{{Rule: &pdhttp.Rule{GroupID: "interop", ID: "o"}, Action: pdhttp.RuleOpDel, DeleteByIDPrefix: true}}
			t.must("SetPlacementRuleInBatch", client.SetPlacementRuleInBatch(t.ctx, remove))
			t.must("DeletePlacementRuleGroupByID", client.DeletePlacementRuleGroupByID(t.ctx, "interop"))
			rules, err := client.GetPlacementRulesByGroup(t.ctx, "interop")
			t.must("GetPlacementRulesByGroup", err)
			t.equal("GetPlacementRulesByGroup", len(rules), 0)
		}},
		{"[PD-081] region label rules can be set, read and deleted", everyAPI, func(t *caseRun) {
			client, keys := t.connectHTTP(), t.keys(2)
			data := []map[string]string{{"start_key": hex.EncodeToString(keys[0]), "end_key": hex.EncodeToString(keys[1])}}
			rule := &pdhttp.LabelRule{ID: "interop/one", Labels: []pdhttp.RegionLabel{{Key: "use", Value: "test"}}, RuleType: "key-range", Data: data}
			t.must("SetRegionLabelRule", client.SetRegionLabelRule(t.ctx, rule))
			rules, err := client.GetRegionLabelRulesByIDs(t.ctx, []string{rule.ID})
			t.must("GetRegionLabelRulesByIDs", err)
			t.isTrue("GetRegionLabelRulesByIDs", len(rules) == 1 && rules[0].Labels[0].Value == "test", rules)
			t.must("PatchRegionLabelRules", client.PatchRegionLabelRules(t.ctx, &pdhttp.LabelRulePatch{DeleteRules: []string{rule.ID}}))
			all, err := client.GetAllRegionLabelRules(t.ctx)
			t.must("GetAllRegionLabelRules", err)
			t.isTrue("GetAllRegionLabelRules", !slices.ContainsFunc(all, func(r *pdhttp.LabelRule) bool { return r.ID == rule.ID }), all)
		}},
		{"[PD-081] an operator merges two regions", everyAPI, func(t *caseRun) {
			if t.control == "pd" {
				// Not every store implementation executes merges.
				t.must("merge", errUnsupported)
			}
			keys := t.keys(2)
			t.must("split", t.requestSplit(keys...))
			pd := t.connect().GetPDClient()
			source, err := pd.GetRegion(t.ctx, keys[0])
			t.must("GetRegion", err)
			target, err := pd.GetRegion(t.ctx, keys[1])
			t.must("GetRegion", err)
			t.requestHTTP("POST", "operators", map[string]any{
				"name": "merge-region", "source_region_id": source.Meta.GetId(), "target_region_id": target.Meta.GetId(),
			})
			t.until("the regions are merged", 20*time.Second, func() bool {
				merged, err := pd.GetRegion(t.ctx, keys[0])
				return err == nil && merged.Meta.GetId() == target.Meta.GetId()
			})
		}},
		{"[PD-081] the schedule config can be read and changed, and schedulers paused", everyAPI, func(t *caseRun) {
			client := t.connectHTTP()
			before, err := client.GetScheduleConfig(t.ctx)
			t.must("GetScheduleConfig", err)
			old := before["merge-schedule-limit"]
			t.must("SetConfig", client.SetConfig(t.ctx, map[string]any{"schedule.merge-schedule-limit": 5}))
			after, err := client.GetScheduleConfig(t.ctx)
			t.must("GetScheduleConfig", err)
			t.equal("GetScheduleConfig", after["merge-schedule-limit"], float64(5))
			t.must("SetScheduleConfig", client.SetScheduleConfig(t.ctx, map[string]any{"merge-schedule-limit": old}))
			names, err := client.GetSchedulers(t.ctx)
			t.must("GetSchedulers", err)
			for _, name := range names {
				t.must("SetSchedulerDelay", client.SetSchedulerDelay(t.ctx, name, 1))
				t.must("SetSchedulerDelay", client.SetSchedulerDelay(t.ctx, name, 0))
			}
		}},
	}
}

func (t *caseRun) connectHTTP() pdhttp.Client {
	security := t.security()
	config, err := security.ToTLSConfig()
	t.must("ToTLSConfig", err)
	client := pdhttp.NewClient("interop", t.members(), pdhttp.WithTLSConfig(config))
	t.cleanups = append(t.cleanups, client.Close)
	return client
}

// requestHTTP sends a request for which the pinned client has no method, and returns the response body.
func (t *caseRun) requestHTTP(method, path string, input any) []byte {
	security := t.security()
	config, err := security.ToTLSConfig()
	t.must("ToTLSConfig", err)
	var body []byte
	if input != nil {
		body, err = json.Marshal(input)
		t.must(path, err)
	}
	url := t.connectPD().GetLeaderURL() + "/pd/api/v1/" + path
	request, err := http.NewRequestWithContext(t.ctx, method, url, bytes.NewReader(body))
	t.must(path, err)
	client := http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}}
	response, err := client.Do(request)
	t.must(path, err)
	defer response.Body.Close()
	output, err := io.ReadAll(response.Body)
	t.must(path, err)
	t.isTrue(path, response.StatusCode == http.StatusOK, string(output))
	return output
}
