package kafka

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// listedGroupBytes is the memory of a listed group without its strings, in a slice that grows.
const listedGroupBytes = 160

func (r *request) listGroups(ctx context.Context, req *kmsg.ListGroupsRequest) (response, error) {
	groups, err := r.collectGroups(ctx, groupFilter(req.StatesFilter), groupFilter(req.TypesFilter))
	resp := kmsg.NewPtrListGroupsResponse()
	resp.ErrorCode = r.code(err, "")
	resp.Groups = groups
	if resp.ErrorCode == kerr.NotCoordinator.Code {
		resp.ErrorCode = kerr.CoordinatorNotAvailable.Code // Java does not retry a list after NOT_COORDINATOR
	}
	return resp, nil
}

func (r *request) collectGroups(ctx context.Context, wantsState, wantsType func(string) bool) (groups []kmsg.ListGroupsResponseGroup, _ error) {
	req := new(nodev1.ListGroupsRequest)
	for {
		page, err := leader.InvokeAs[nodev1.ListGroupsResponse](ctx, r.leaderCall(leader.Read), r.principal, nodev1.Kafka_ListGroups_FullMethodName, req)
		if err != nil {
			return nil, err
		}
		if err := r.memory.Require(r.memory.Size() + 2*proto.Size(page) + listedGroupBytes*len(page.GetGroups())); err != nil {
			return nil, err
		}
		for _, g := range page.GetGroups() {
			if wantsState(g.GetState()) && wantsType(g.GetType()) {
				groups = append(groups, kmsg.ListGroupsResponseGroup{
					Group: string(g.GetId()), ProtocolType: string(g.GetProtocolType()), GroupState: g.GetState(), GroupType: g.GetType(),
				})
			}
		}
		req.Page = page.GetNextPage()
		if req.Page == "" {
			return groups, nil
		}
	}
}

// groupFilter returns a test for the given names, in any case. Without names, everything passes.
func groupFilter(names []string) func(string) bool {
	wanted := map[string]bool{}
	for _, name := range names {
		wanted[strings.ToLower(strings.TrimSpace(name))] = true
	}
	return func(name string) bool { return len(wanted) == 0 || wanted[strings.ToLower(name)] }
}
