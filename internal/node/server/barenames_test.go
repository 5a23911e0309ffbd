package server_test

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
	"google.golang.org/protobuf/types/known/emptypb"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// notForOnePartition are the methods with a field topic that are writes, cover all partitions, or refuse that field.
var notForOnePartition = strings.Fields(`Topics/Produce Topics/ProduceStream Topics/ProduceBatchStream Jobs/Schedule Jobs/Add Keys/Append Keys/Delete
	Topics/CreateTopic Topics/SetTopic Topics/DeleteTopic Topics/GetErasure Node/PlanBackupPages
	Groups/List Groups/Reset Transactions/List`)

// coversAllPartitions are the methods that take a bare name too, each with its variant of requestVariants.
var coversAllPartitions = strings.Fields(`Topics/ListCursors Topics/DeleteCursor"cursor":"c", Topics/Consume"cursor":"c", Topics/Commit"cursor":"c","done":"DONE",

	Topics/Receive Topics/Ack Topics/AckStream Topics/SetQueue Topics/ListQueues Topics/DeleteQueue
	Jobs/Retry Jobs/Release Jobs/List Jobs/Find Jobs/Purge Jobs/Rewind

	Keys/Get Keys/GetMany Keys/Read Keys/ReadRange Node/FetchKey Node/FetchKeys Node/FetchKeyRange`)

// requestVariants has the fields that a method needs beyond the common ones, for each of its ways to work.
var requestVariants = map[string][]string{
	"Topics/Consume":       {``, `"cursor":"c",`},
	"Topics/ConsumeStream": {``, `"cursor":"c",`},
	"Topics/Commit":        {`"cursor":"c","done":"DONE",`},
	"Topics/RewindCursor":  {`"cursor":"c",`},
	"Topics/DeleteCursor":  {`"cursor":"c",`},
	"Node/HoldCursor":      {`"cursor":"c","done":"DONE",`},
	"Topics/Erase":         {`"ranges":[{"next":1}],`},
	"Jobs/List":            {``, `"offset":1,`},
	"Jobs/Find":            {``, `"offset":1,`},
	"Jobs/Purge":           {``, `"before":0,`},
	"Jobs/Rewind":          {``, `"offset":0,`},
	"Jobs/Move":            {`"delay_ms":0,`},
	"Mirror/StartTopic":    {`"offset":5,`},
}

// wrappedRequests are the messages that a FetchKeyRequest holds.
var wrappedRequests = map[string]proto.Message{
	"Node/FetchKey": new(logv1.GetKeyRequest), "Node/FetchKeys": new(logv1.GetManyKeysRequest), "Node/FetchKeyRange": new(logv1.ReadKeyRangeRequest),
}

// usePartition gives a partition a record with the key k, the cursor c and the queue q. The result fills their tokens in.
func (r *topicRig) usePartition(name string) *strings.Replacer {
	call(r.root.Produce(r.ctx, &logv1.TopicProduceRequest{Topic: name, Record: &logv1.Record{Key: []byte("k")}})).ok(r.t)
	done := call(r.root.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: name, Cursor: "c"})).ok(r.t).Done
	call(r.root.SetQueue(r.ctx, &logv1.SetQueueRequest{Topic: name, Queue: "q", Create: true})).ok(r.t) // no use brings a deleted queue back
	job := call(r.root.Receive(r.ctx, &logv1.ReceiveRequest{Topic: name, Queue: "q"})).ok(r.t).Deliveries[0]
	return strings.NewReplacer("DONE", done, "RECEIPT", job.Receipt)
}

// KF10. A new method with a topic is tested unless notForOnePartition names it.
func TestEveryCallTakesAPartitionAndRefusesItsBareName(t *testing.T) {
	r := startTopics(t, "")
	conn := r.dial(tlsconf.RoleAdmin, "root")
	tested := 0
	for method := range allowedRoles {
		short := path.Ext(path.Dir(method))[1:] + "/" + path.Base(method)
		fullName := protoreflect.FullName(strings.ReplaceAll(method[1:], "/", "."))
		input := call(protoregistry.GlobalFiles.FindDescriptorByName(fullName)).ok(t).(protoreflect.MethodDescriptor).Input()
		if wrapped := wrappedRequests[short]; wrapped != nil {
			input = wrapped.ProtoReflect().Descriptor()
		}
		if input.Fields().ByName("topic") == nil || slices.Contains(notForOnePartition, short) || strings.HasPrefix(short, "Kafka/") {
			continue
		}
		send := func(t *testing.T, topic, fields string) error {
			var req proto.Message = dynamicpb.NewMessage(input)
			require.NoError(t, protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(fmt.Appendf(nil, `{%s"topic":%q}`, fields, topic), req))
			if wrappedRequests[short] != nil {
				req = &nodev1.FetchKeyRequest{Request: call(proto.Marshal(req)).ok(t)}
			}
			return firstResponse(t, conn, method, req)
		}
		variants := requestVariants[short]
		if variants == nil {
			variants = []string{""}
		}
		for _, variant := range variants {
			tested++
			base := fmt.Sprint("t", tested)
			require.NoError(t, r.real.CreateTopic(r.ctx, base, record.TopicConfig{Partitions: 2, Keys: record.KeysHistory}, 0))
			for _, name := range []string{base + ":1", base + ":0"} {
				fields := r.usePartition(name).Replace(variant + `"with_holes":true,"queue":"q","name":"q","receipts":["RECEIPT"],"offsets":[0],"key":"aw==","keys":["aw=="],`)
				if slices.Contains([]string{"Topics/TrimTopic", "Topics/RewindCursor", "Jobs/Purge", "Jobs/Rewind"}, short) { // their offsets cover all partitions
					fields = strings.Replace(fields, `"offsets":[0],`, "", 1)
				}
				if short == "Topics/Erase" { // its key excludes the variant's field
					fields = variant
				}
				if short == "Mirror/StartTopic" { // it needs an empty partition
					call(r.root.TrimTopic(r.ctx, &logv1.TrimTopicRequest{Topic: name, Before: 1})).ok(t)
				}
				t.Run(short, func(t *testing.T) {
					refused := []string{base, base + ".dead"}
					if slices.Contains(coversAllPartitions, short+variant) {
						refused = nil
					}
					for _, bare := range refused {
						require.Equal(t, apierr.Partitioned{Topic: bare, Partitions: 2}, reasonOf(t, send(t, bare, fields)))
					}
					require.NoError(t, send(t, name, fields))
				})
			}
		}
	}
	require.Greater(t, tested, 40)
}

// firstResponse returns the error in place of the first response of any method.
func firstResponse(t *testing.T, conn *grpc.ClientConn, method string, req proto.Message) error {
	ctx, cancel := context.WithCancel(ctxOf(t))
	defer cancel()
	stream := call(conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)).ok(t)
	require.NoError(t, stream.SendMsg(req))
	return stream.RecvMsg(new(emptypb.Empty))
}

// KF10
func TestGrowingEndsTheWaitingCallsOnTheBareName(t *testing.T) {
	r := startIdle(t)
	ended := make(chan error, 1)
	next := billing("")
	next.WaitMs = longestWaitMs
	go func() { ended <- call(r.alice.Consume(t.Context(), next)).err }()
	call(r.alice.Receive(r.ctx, mail(1, 0))).ok(t)
	hold := call(r.proxy().HoldCursor(r.ctx, &nodev1.HoldCursorRequest{Topic: "orders", Cursor: "owned", Exclusive: true})).ok(t)
	call(hold.Recv()).ok(t)
	open := func(topic, cursor string) logv1.Topics_ConsumeStreamClient {
		stream := call(r.alice.ConsumeStream(r.ctx, &logv1.TopicConsumeRequest{Topic: topic, Cursor: cursor, WithHoles: true})).ok(t)
		call(stream.Header()).ok(t)
		return stream
	}
	tail := open("orders", "")
	cursor := open("orders", "tail")
	first := open("orders:0", "")
	letters := open("orders.dead", "")
	require.Eventually(t, func() bool { return len(r.real.Topics().Consumers.List()) == 4 }, testTimeout, time.Millisecond)

	call(r.root.SetTopic(r.ctx, &logv1.SetTopicRequest{Topic: "orders", Partitions: new(uint32(3))})).ok(t)
	r.fill("orders:2", "new")
	require.NoError(t, <-ended, "a cursor's call goes on in all partitions")
	for i, err := range []error{call(hold.Recv()).err, call(tail.Recv()).err, call(cursor.Recv()).err} {
		require.Equal(t, apierr.Partitioned{Topic: "orders", Partitions: 3}, reasonOf(t, err), "call %d", i)
	}
	r.fill("orders:0", "a")
	require.Equal(t, "a", string(call(first.Recv()).ok(t).Record.Value))

	require.Equal(t, apierr.Partitioned{Topic: "orders.dead", Partitions: 3}, call(letters.Recv()).refusal(t))
}

// KF10
func TestAnErasureFindsTheLettersOfEachPartition(t *testing.T) {
	r := startTopics(t, "")
	created := call(r.root.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: "orders", Partitions: 2})).ok(t)
	for _, name := range []string{"orders:0", "orders:1"} {
		receipt := r.usePartition(name).Replace("RECEIPT")
		call(r.root.Ack(r.ctx, &logv1.AckRequest{Topic: name, Queue: "q", Action: logv1.AckAction_ACK_ACTION_GIVE_UP, Receipts: []string{receipt}})).ok(t)
	}
	require.IsType(t, apierr.Partitioned{}, call(r.root.Erase(r.ctx, &logv1.EraseRequest{TopicId: created.Id})).refusal(t))

	call(r.root.DeleteTopic(r.ctx, &logv1.DeleteTopicRequest{Topic: "orders"})).ok(t)
	call(r.root.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: "orders"})).ok(t)
	erased := call(r.root.Erase(r.ctx, &logv1.EraseRequest{Topic: "orders", All: true})).ok(t).GetTopics()
	require.Equal(t, "orders:1.dead", erased[len(erased)-1].GetTopic(), "it has lost its partition")
}
