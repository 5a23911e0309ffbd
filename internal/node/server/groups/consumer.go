package groups

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/leader/coordinator"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// ConsumerHeartbeat adds, keeps or removes a member of a group of the type consumer, and returns its partitions.
func (svc *Service) ConsumerHeartbeat(ctx context.Context, req *nodev1.ConsumerHeartbeatRequest) (*nodev1.ConsumerHeartbeatResponse, error) {
	got, err := svc.beat(ctx, req)
	resp := &nodev1.ConsumerHeartbeatResponse{Epoch: got.Epoch, IntervalMillis: int32(got.Interval.Milliseconds()), Assigned: &nodev1.GroupPartitions{}}
	for id, indexes := range got.Partitions.ByTopic() {
		resp.Assigned.Topics = append(resp.Assigned.Topics, &nodev1.GroupPartitions_Topic{Id: id, Partitions: indexes})
	}
	resp.Error, err = call.SplitGroupError(err)
	return resp, err
}

func (svc *Service) beat(ctx context.Context, req *nodev1.ConsumerHeartbeatRequest) (none coordinator.Assigned, _ error) {
	by, name, err := call.CallerOf(ctx).PermitGroup(req.GetGroup())
	if err != nil {
		return none, err
	}
	b := coordinator.Beat{
		MemberName: nameOf(req.GetMember()), Epoch: req.GetEpoch(), ClientID: string(req.GetClientId()), ClientHost: string(req.GetClientHost()),
		Creator: by.GroupCreator(), Reader: reader{by.Grant, by.Principal}, IsRepeated: req.GetIsRepeated(),
		Pattern: optionalText(req.GetPattern()), Assignor: optionalText(req.GetAssignor()), Rack: optionalText(req.GetRack()),
	}
	if req.RebalanceTimeoutMillis != nil {
		b.RebalanceTimeout = new(time.Duration(max(req.GetRebalanceTimeoutMillis(), 0)) * time.Millisecond)
	}
	if req.GetOwned() != nil {
		b.Owned = new(partitionsOf(req.GetOwned()))
	}
	if req.GetTopics() != nil && b.Epoch >= coordinator.JoinEpoch { // a member that has lost a permission can still leave
		b.Topics = new(req.GetTopics().GetNames())
		if err := permitTopics(by, *b.Topics); err != nil {
			return none, err
		}
	}
	return svc.Replica.Groups().Beat(ctx, name, b)
}

// permitTopics refuses a subscription that the caller may not read. Its member would keep partitions from the others.
func permitTopics(by call.Caller, names []string) error {
	for _, name := range names {
		if err := record.CheckBareTopic(name); err != nil {
			return kafkaerr.New(kerr.InvalidTopicException, "%v", err)
		}
		if _, err := by.Permit(name, authz.Read); err != nil {
			return kafkaerr.New(kerr.TopicAuthorizationFailed, "%s", kafkaerr.Message(err))
		}
	}
	return nil
}

func optionalText(b []byte) *string {
	if b == nil {
		return nil
	}
	return new(string(b))
}

func partitionsOf(set *nodev1.GroupPartitions) (partitions entry.Partitions) {
	for _, t := range set.GetTopics() {
		for _, index := range t.GetPartitions() {
			partitions = append(partitions, entry.Partition{Topic: t.GetId(), Index: uint32(index)})
		}
	}
	slices.SortFunc(partitions, entry.Partition.Compare)
	return partitions
}

// reader is a coordinator.Reader.
type reader struct {
	authz.Grant
	principal string
}

func (r reader) Principal() string { return r.principal }

func (r reader) Readable() func(string) bool {
	canSee := r.Visible()
	return func(topic string) bool { return canSee(topic) && r.Can(topic, authz.Read) }
}

// describeConsumers describes a group of the type consumer, without the topics that the caller may not see.
func (svc *Service) describeConsumers(by call.Caller, g *catalog.KafkaGroup) *nodev1.DescribeGroupsResponse_Group {
	canSee := by.Grant.Visible()
	visible := func(partitions entry.Partitions) *nodev1.GroupPartitions {
		set := &nodev1.GroupPartitions{}
		for _, t := range svc.Catalog.NamePartitions(partitions) {
			if canSee(t.Topic) {
				set.Topics = append(set.Topics, &nodev1.GroupPartitions_Topic{Id: t.ID, Name: t.Topic, Partitions: t.Indexes})
			}
		}
		return set
	}
	described := &nodev1.DescribeGroupsResponse_Group{
		State: g.State.String(), Protocol: []byte(g.Protocol), Epoch: int32(g.Generation), AssignmentEpoch: int32(g.Generation),
	}
	if g.State == entry.GroupAssigning {
		described.AssignmentEpoch--
	}
	for _, m := range g.Members {
		consumer := &nodev1.ConsumerMember{
			Epoch: int32(m.Epoch), Rack: []byte(m.Rack), Pattern: []byte(m.Subscription.Pattern), Assigned: visible(m.Assigned), Target: visible(m.Target),
			Topics: slices.DeleteFunc(m.Subscription.Names(), func(name string) bool { return !canSee(name) }),
		}
		if m.IsAway { // as Kafka shows it
			consumer.Epoch = coordinator.AwayEpoch
			consumer.Assigned = consumer.GetTarget()
		}
		described.Members = append(described.Members, &nodev1.GroupMember{
			Name: nameToProto(&m), ClientId: []byte(m.ClientID), ClientHost: []byte(m.ClientHost), Consumer: consumer,
		})
	}
	return described
}
