package kafka

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// consumerMemberType says that a member has group.protocol=consumer.
const consumerMemberType = 1

func (r *request) consumerGroupDescribe(ctx context.Context, req *kmsg.ConsumerGroupDescribeRequest) (response, error) {
	cluster, err := r.awaitClusterID(ctx)
	if err != nil {
		return nil, err
	}
	ids := topicIDsOf(cluster)
	found, err := r.findGroups(ctx, req.Groups)
	resp := kmsg.NewPtrConsumerGroupDescribeResponse()
	for i, id := range req.Groups {
		g := kmsg.NewConsumerGroupDescribeResponseGroup()
		g.Group = id
		switch {
		case i >= len(found):
			g.ErrorCode, g.ErrorMessage = r.outcome(err, id)
		case found[i].GetError() != nil:
			g.ErrorCode, g.ErrorMessage = r.outcome(kafkaerr.FromProto(found[i].GetError()), id)
		case found[i].GetState() == "Dead":
			// This is no refusal to log: clients try this request for every group, and then DescribeGroups.
			g.ErrorCode = kerr.GroupIDNotFound.Code
			g.ErrorMessage = new("no group of the type consumer has this id")
		default:
			fillConsumerGroup(&g, found[i], ids)
		}
		if req.IncludeAuthorizedOperations && g.ErrorCode == 0 {
			g.AuthorizedOperations = describedGroupOperations
		}
		resp.Groups = append(resp.Groups, g)
	}
	return resp, nil
}

func fillConsumerGroup(g *kmsg.ConsumerGroupDescribeResponseGroup, from *nodev1.DescribeGroupsResponse_Group, ids topicIDs) {
	g.State = from.GetState()
	g.Epoch = from.GetEpoch()
	g.AssignmentEpoch = from.GetAssignmentEpoch()
	g.AssignorName = string(from.GetProtocol())
	for _, m := range from.GetMembers() {
		c := m.GetConsumer()
		member := kmsg.ConsumerGroupDescribeResponseGroupMember{
			MemberID: string(m.GetName().GetId()), InstanceID: memberInstanceID(m), MemberEpoch: c.GetEpoch(), MemberType: consumerMemberType,
			ClientID: string(m.GetClientId()), ClientHost: string(m.GetClientHost()),
			SubscribedTopics: c.GetTopics(), SubscribedTopicRegex: new(string(c.GetPattern())),
			Assignment: describedPartitions(c.GetAssigned(), ids), TargetAssignment: describedPartitions(c.GetTarget(), ids),
		}
		if len(c.GetRack()) > 0 {
			member.RackID = new(string(c.GetRack()))
		}
		g.Members = append(g.Members, member)
	}
}

func describedPartitions(set *nodev1.GroupPartitions, ids topicIDs) (a kmsg.Assignment) {
	for _, t := range set.GetTopics() {
		a.TopicPartitions = append(a.TopicPartitions, kmsg.AssignmentTopicPartition{TopicID: ids.toKafka(t.GetId()), Topic: t.GetName(), Partitions: t.GetPartitions()})
	}
	return a
}

// describedPartitionsBytes returns the memory of a page's partitions, which is many times their encoded size.
func describedPartitionsBytes(page *nodev1.DescribeGroupsResponse) (size int) {
	for _, g := range page.GetGroups() {
		for _, m := range g.GetMembers() {
			size += consumerPartitionsBytes(m.GetConsumer().GetAssigned()) + consumerPartitionsBytes(m.GetConsumer().GetTarget())
		}
	}
	return size
}
