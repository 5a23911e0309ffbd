package httpdoor

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/jobrange"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

type (
	groupJSON struct {
		Name         string `json:"name"`
		ID           string `json:"id"`
		Type         string `json:"type"`
		State        string `json:"state"`
		ProtocolType string `json:"protocol_type"`
		Assignor     string `json:"assignor"`
		Generation   uint32 `json:"generation"`
		MemberCount  uint32 `json:"member_count"`
		Lag          uint64 `json:"lag"`
		Held         uint64 `json:"held,omitempty"`
	}
	groupMemberJSON struct {
		ID             string                `json:"id"`
		InstanceID     string                `json:"instance_id,omitempty"`
		ClientID       string                `json:"client_id"`
		Host           string                `json:"host"`
		PartitionCount uint32                `json:"partition_count"`
		Lag            uint64                `json:"lag"`
		Held           uint64                `json:"held,omitempty"`
		Assignments    []groupAssignmentJSON `json:"assignments"`
		IsOpaque       bool                  `json:"opaque_assignment,omitempty"`
	}
	groupAssignmentJSON struct {
		Topic      string   `json:"topic"`
		Partitions []uint32 `json:"partitions"`
	}
	groupPartitionJSON struct {
		Topic     string  `json:"topic"`
		Partition uint32  `json:"partition"`
		Committed *uint64 `json:"committed_offset,omitempty"`
		Next      uint64  `json:"next_offset"`
		Lag       uint64  `json:"lag"`
		LagMs     uint64  `json:"lag_ms"`
		Held      uint64  `json:"held,omitempty"`
		MemberID  string  `json:"member_id,omitempty"`
	}
	resetPartitionJSON struct {
		Topic     string  `json:"topic"`
		Partition uint32  `json:"partition"`
		Former    *uint64 `json:"former_offset,omitempty"`
		Committed uint64  `json:"committed_offset"`
		Next      uint64  `json:"next_offset"`
		Held      uint64  `json:"held,omitempty"`
		Holes     uint64  `json:"holes,omitempty"`
		Lag       uint64  `json:"lag"`
	}
)

func groupToJSON(g *logv1.Group) groupJSON {
	return groupJSON{
		g.GetName(), g.GetId(), g.GetType(), g.GetState(), g.GetProtocolType(), g.GetAssignor(), g.GetGeneration(), g.GetMemberCount(), g.GetLag(), g.GetHeld(),
	}
}

func groupMemberToJSON(m *logv1.GroupMember) groupMemberJSON {
	assignments := convertAll(m.GetAssignments(), func(a *logv1.GroupAssignment) groupAssignmentJSON {
		return groupAssignmentJSON{a.GetTopic(), a.GetPartitions()}
	})
	return groupMemberJSON{
		m.GetId(), m.GetInstanceId(), m.GetClientId(), m.GetHost(), m.GetPartitionCount(), m.GetLag(), m.GetHeld(), assignments, m.GetOpaqueAssignment(),
	}
}

func groupPartitionToJSON(p *logv1.GroupPartition) groupPartitionJSON {
	return groupPartitionJSON{p.GetTopic(), p.GetPartition(), p.Committed, p.GetNext(), p.GetLag(), p.GetLagMs(), p.GetHeld(), p.GetMemberId()}
}

func resetPartitionToJSON(p *logv1.ResetPartition) resetPartitionJSON {
	return resetPartitionJSON{p.GetTopic(), p.GetPartition(), p.Former, p.GetCommitted(), p.GetNext(), p.GetHeld(), p.GetHoles(), jobrange.LagAfter(p)}
}

// groupHandler describes and resets Kafka's groups.
type groupHandler struct{}

func (groupHandler) list(ctx context.Context, x *exchange) error {
	req := &logv1.ListGroupsRequest{Topic: x.params.Get("topic"), Contains: x.params.Get("contains"), After: x.params.Get("after"), Limit: valueOr(x.params.count("n"), 0)}
	var resp logv1.ListGroupsResponse
	if err := x.backend.call(ctx, logv1.Groups_List_FullMethodName, req, &resp); err != nil {
		return err
	}
	if topic := req.GetTopic(); topic != "" && len(resp.GetGroups()) == 0 { // an empty list would hide a misspelt name
		if exists, err := hasTopic(ctx, x, topic); !exists {
			return cmp.Or[error](err, apierr.TopicNotFound{Topic: topic})
		}
	}
	return x.respond(http.StatusOK, struct {
		Groups []groupJSON `json:"groups"`
		More   bool        `json:"more"`
	}{convertAll(resp.GetGroups(), groupToJSON), resp.GetMore()})
}

func (groupHandler) describe(ctx context.Context, x *exchange) error {
	req := &logv1.DescribeGroupRequest{Group: x.name(), After: x.params.Get("after"), Limit: valueOr(x.params.count("n"), 0)}
	var resp logv1.DescribeGroupResponse
	if err := x.backend.call(ctx, logv1.Groups_Describe_FullMethodName, req, &resp); err != nil {
		return err
	}
	return x.respond(http.StatusOK, struct {
		groupJSON
		Members    []groupMemberJSON    `json:"members"`
		Partitions []groupPartitionJSON `json:"partitions"`
		More       bool                 `json:"more"`
	}{groupToJSON(resp.GetGroup()), convertAll(resp.GetMembers(), groupMemberToJSON), convertAll(resp.GetPartitions(), groupPartitionToJSON), resp.GetMore()})
}

func (groupHandler) reset(ctx context.Context, x *exchange) error {
	var to syntax.Start
	var offsets *map[string]uint64
	if strings.HasPrefix(x.params.Get("to"), "{") {
		offsets = param(&x.params, "to", `the offsets of a dry run, like {"orders:0":7}`, parseOffsets[map[string]uint64])
	} else {
		to = x.params.start("to", "")
	}
	req := jobrange.GroupReset(x.name(), x.params.Get("topic"), to, valueOr(x.params.flag("dry_run"), false))
	if offsets != nil {
		req.To = &logv1.ResetGroupRequest_Offsets{Offsets: &logv1.ResetOffsets{ByPartition: *offsets}}
	}
	var resp logv1.ResetGroupResponse
	if err := x.backend.call(ctx, logv1.Groups_Reset_FullMethodName, req, &resp); err != nil {
		return err
	}
	return x.respond(http.StatusOK, struct {
		Name       string               `json:"name"`
		IsDryRun   bool                 `json:"dry_run"`
		IsNew      bool                 `json:"is_new"`
		Partitions []resetPartitionJSON `json:"partitions"`
		Skipped    uint64               `json:"skipped,omitempty"`
		Repeated   uint64               `json:"repeated,omitempty"`
		AtMost     bool                 `json:"at_most,omitempty"`
	}{
		resp.GetName(), req.GetDryRun(), resp.GetIsNew(), convertAll(resp.GetPartitions(), resetPartitionToJSON),
		resp.GetSkipped(), resp.GetRepeated(), resp.GetAtMost(),
	})
}
