package kafka

import (
	"cmp"
	"context"
	"uuid"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// consumerTopicBytes is the memory of a topic in a member's partitions, decoded from the node and converted for the client.
const consumerTopicBytes = 192

// consumerGroupHeartbeat ends when its client leaves. A held heartbeat could otherwise follow that client's later ones, and
// report partitions as free that it has got since.
func (r *request) consumerGroupHeartbeat(ctx context.Context, req *kmsg.ConsumerGroupHeartbeatRequest) (response, error) {
	isLeaving := req.MemberEpoch < 0
	if isLeaving {
		ctx = context.WithoutCancel(ctx) // a client may close its connection right after it
	}
	if r.version == 0 && req.MemberEpoch == 0 && req.MemberID == "" {
		req.MemberID = uuid.New().String() // as for JoinGroup
	}
	cluster, err := r.awaitClusterID(ctx)
	if err != nil {
		return nil, err
	}
	ids := topicIDsOf(cluster)
	got, err := r.sendConsumerHeartbeat(ctx, r.consumerHeartbeatOf(req, ids))

	resp := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	resp.ErrorCode, resp.ErrorMessage = r.outcome(err, req.Group)
	if resp.ErrorCode != 0 {
		return resp, nil
	}
	resp.MemberID = &req.MemberID
	resp.MemberEpoch = got.GetEpoch()
	resp.HeartbeatIntervalMillis = got.GetIntervalMillis()
	if isLeaving {
		return resp, nil
	}
	// Kafka omits an unchanged assignment. Here the response with the change may have been lost without the client's knowledge.
	resp.Assignment = new(kmsg.ConsumerGroupHeartbeatResponseAssignment)
	for _, t := range got.GetAssigned().GetTopics() {
		resp.Assignment.Topics = append(resp.Assignment.Topics, kmsg.ConsumerGroupHeartbeatResponseAssignmentTopic{
			TopicID: ids.toKafka(t.GetId()), Partitions: t.GetPartitions(),
		})
	}
	return resp, nil
}

func (r *request) sendConsumerHeartbeat(ctx context.Context, beat *nodev1.ConsumerHeartbeatRequest) (*nodev1.ConsumerHeartbeatResponse, error) {
	got := new(nodev1.ConsumerHeartbeatResponse)
	call := r.leaderCall(leader.Repeatable)
	// Like a long poll, it takes only spare memory unless its response is large.
	err := r.Relay.FetchWithin(ctx, membershipBytes, true, func(limit grpc.CallOption) error {
		err := call.Run(ctx, r.principal, func(ctx context.Context, conn grpc.ClientConnInterface) error {
			err := conn.Invoke(ctx, nodev1.Kafka_ConsumerHeartbeat_FullMethodName, beat, got, grpc.StaticMethod(), limit)
			// A repeated heartbeat begins no change, so a member would never advance if each wait for its rate counted.
			if info, _ := apierr.From(err); err != nil && info.Reason != apierr.ReasonOverloaded {
				beat = proto.CloneOf(beat)
				beat.IsRepeated = true
			}
			return err
		})
		r.memory.Set(consumerPartitionsBytes(got.GetAssigned()))
		return err
	})
	return got, cmp.Or(err, kafkaerr.FromProto(got.GetError()))
}

func consumerPartitionsBytes(set *nodev1.GroupPartitions) (size int) {
	for _, t := range set.GetTopics() {
		size += consumerTopicBytes + 8*len(t.GetPartitions())
	}
	return size
}

func (r *request) consumerHeartbeatOf(req *kmsg.ConsumerGroupHeartbeatRequest, ids topicIDs) *nodev1.ConsumerHeartbeatRequest {
	beat := &nodev1.ConsumerHeartbeatRequest{
		Group: []byte(req.Group), Member: memberName(req.MemberID, req.InstanceID), Epoch: req.MemberEpoch,
		ClientId: []byte(shorten(r.clientID)), ClientHost: []byte("/" + r.conn.clientHost),
		Rack: membershipText(req.RackID), Pattern: membershipText(req.SubscribedTopicRegex), Assignor: membershipText(req.ServerAssignor),
	}
	if req.RebalanceTimeoutMillis != -1 {
		beat.RebalanceTimeoutMillis = &req.RebalanceTimeoutMillis
	}
	if req.SubscribedTopicNames != nil {
		beat.Topics = new(nodev1.ConsumerHeartbeatRequest_Names)
	}
	for _, name := range req.SubscribedTopicNames {
		if record.CheckBareTopic(name) == nil { // as in Kafka, Metadata reports an invalid name, and the other topics work
			beat.Topics.Names = append(beat.Topics.Names, name)
		}
	}
	if req.Topics != nil {
		beat.Owned = new(nodev1.GroupPartitions)
	}
	for _, t := range req.Topics {
		beat.Owned.Topics = append(beat.Owned.Topics, &nodev1.GroupPartitions_Topic{Id: ids.fromKafka(t.TopicID), Partitions: t.Partitions})
	}
	return beat
}
