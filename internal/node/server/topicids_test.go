package server_test

import (
	"context"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// requestsWithID returns, by method, requests for the first record of a topic. end is the log's next position.
func requestsWithID(t *testing.T, name string, id, end uint64) map[string][]proto.Message {
	key := []byte("k")
	exists := &logv1.KeyCondition{TopicId: id, Expected: &logv1.KeyCondition_Exists{Exists: true}}
	consume := &logv1.TopicConsumeRequest{Topic: name, TopicId: id}
	get := &logv1.GetKeyRequest{Topic: name, TopicId: id, Key: key}
	many := &logv1.GetManyKeysRequest{Topic: name, TopicId: id, Keys: [][]byte{key}}
	keyRange := &logv1.ReadKeyRangeRequest{Topic: name, TopicId: id, Key: key}
	fetch := &nodev1.FetchRequest{Topic: name, TopicId: id, WithHoles: true}
	backup := &nodev1.FetchBackupRequest{Plan: &nodev1.BackupPlan{ClusterId: cluster, End: end, Topics: []*nodev1.BackupTopic{{Name: name, Id: id, Next: 1}}}}
	read := &nodev1.ReadRequest{ClusterId: cluster, Patterns: []string{name}, Offsets: map[uint64]uint64{id: 0}, NextTopicId: 1000, Format: protocol.Current}
	return map[string][]proto.Message{
		"/log.v1.Topics/Consume":       {consume},
		"/log.v1.Topics/ConsumeStream": {consume},
		"/log.v1.Topics/TrimTopic":     {&logv1.TrimTopicRequest{Topic: name, TopicId: id, Before: 1}},
		"/log.v1.Topics/DeleteTopic":   {&logv1.DeleteTopicRequest{Topic: name, TopicId: id}},
		"/log.v1.Topics/Erase": {
			&logv1.EraseRequest{Topic: name, TopicId: id},
			&logv1.EraseRequest{Topic: name, TopicId: id, Ranges: []*logv1.OffsetRange{{Next: 1}}},
			&logv1.EraseRequest{Topic: name, TopicId: id, Keys: [][]byte{key}},
			&logv1.EraseRequest{Topic: name, TopicId: id, All: true},
		},
		"/log.v1.Topics/GetErasure": {&logv1.GetErasureRequest{Preview: &logv1.EraseRequest{Topic: name, TopicId: id, Keys: [][]byte{key}}}},

		"/log.v1.Keys/Get":    {get},
		"/log.v1.Keys/Read":   {&logv1.ReadKeyRequest{Topic: name, TopicId: id, Key: key}},
		"/log.v1.Keys/Delete": {&logv1.DeleteKeyRequest{Topic: name, Key: key, Condition: exists}},
		"/log.v1.Keys/Append": {&logv1.AppendKeysRequest{Parts: []*logv1.KeyRecords{{Topic: name, Key: key, Condition: exists, Delete: true}}}},

		"/log.v1.Jobs/Add":       {&logv1.AddJobsRequest{Jobs: []*logv1.NewJob{{Topic: name, Record: &logv1.Record{Key: key}, Condition: exists}}}},
		"/log.v1.Keys/GetMany":   {many},
		"/log.v1.Keys/ReadRange": {keyRange},

		"/node.v1.Node/FetchKeys":        {&nodev1.FetchKeyRequest{Request: call(proto.Marshal(many)).ok(t)}},
		"/node.v1.Node/FetchKeyRange":    {&nodev1.FetchKeyRequest{Request: call(proto.Marshal(keyRange)).ok(t)}},
		"/node.v1.Node/FetchKey":         {&nodev1.FetchKeyRequest{Request: call(proto.Marshal(get)).ok(t)}},
		"/node.v1.Node/FetchTopic":       {fetch},
		"/node.v1.Node/FetchTopicStream": {fetch},
		"/node.v1.Node/FetchBackupPages": {backup},
		"/node.v1.Mirror/ReadPages":      {read},
	}
}

// hasTopicID reports whether a message has a topic id at any depth. The keys of maps with numbers are such ids.
func hasTopicID(m protoreflect.MessageDescriptor) bool {
	for i := range m.Fields().Len() {
		switch f := m.Fields().Get(i); {
		case f.Kind() == protoreflect.Uint64Kind && (f.Name() == "id" || strings.HasSuffix(string(f.Name()), "topic_id")),
			f.IsMap() && f.MapKey().Kind() == protoreflect.Uint64Kind,
			f.Message() != nil && hasTopicID(f.Message()):
			return true
		}
	}
	return false
}

func TestEveryRPCWithATopicIDIsTried(t *testing.T) {
	known := append(slices.Collect(maps.Keys(requestsWithID(t, "", 0, 0))),
		"/node.v1.Mirror/Copy",          // its ids are those of another cluster
		"/node.v1.Mirror/DescribePages", // patterns select the topics, and other ids are ignored
	)
	for _, desc := range []grpc.ServiceDesc{
		logv1.Log_ServiceDesc, logv1.Topics_ServiceDesc, logv1.Jobs_ServiceDesc, logv1.Keys_ServiceDesc, nodev1.Node_ServiceDesc, nodev1.Mirror_ServiceDesc,
	} {
		service := call(protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(desc.ServiceName))).ok(t)
		methods := service.(protoreflect.ServiceDescriptor).Methods()
		for i := range methods.Len() {
			if m := methods.Get(i); hasTopicID(m.Input()) {
				require.Contains(t, known, "/"+desc.ServiceName+"/"+string(m.Name()), "add it to requestsWithID")
			}
		}
	}
}

func TestATopicIDGrantsNothing(t *testing.T) {
	r := startTopics(t, "p, lee, orders*, admin\np, lee, orders*, produce\np, lee, orders*, consume\np, lee, default, consume\np, lee, shown, consume\n")
	lee, topics := r.dial(tlsconf.RoleAdmin, "lee"), r.real.Topics()
	send := func(method string, req proto.Message) error {
		ctx, cancel := context.WithCancel(r.ctx)
		defer cancel()
		stream := call(lee.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)).ok(t)
		_ = stream.SendMsg(req) // RecvMsg has the error
		return stream.RecvMsg(new(emptypb.Empty))
	}
	create := func(name string) uint64 {
		require.NoError(t, r.real.CreateTopic(r.ctx, name, record.TopicConfig{Keys: record.KeysNewest}, 0))
		call(r.root.Produce(r.ctx, &logv1.TopicProduceRequest{Topic: name, Record: &logv1.Record{Key: []byte("k")}})).ok(t)
		return call(topics.Find(name)).ok(t).ID
	}
	requests := func(name string, id uint64) map[string][]proto.Message {
		return requestsWithID(t, name, id, uint64(topics.NextPosition()))
	}
	r.fill("default", "x")
	own, secret, shown := create("orders"), create("secret"), create("shown")

	before := call(topics.Find("secret")).ok(t).Topic
	for _, name := range []string{"", "orders", "secret"} {
		for method, reqs := range requests(name, secret) {
			for _, req := range reqs {
				err := send(method, req)
				require.Error(t, err, "%s %v", method, req)
				if name != "secret" {
					require.NotContains(t, err.Error(), "secret", method)
				}
			}
		}
	}
	const erase = logv1.Topics_Erase_FullMethodName
	requireDenied(t, send(erase, &logv1.EraseRequest{TopicId: shown}))
	require.Equal(t, before, call(topics.Find("secret")).ok(t).Topic)
	require.Zero(t, topics.View().Requested, "no erasure has begun")

	// The same requests work with a permitted id.
	require.NoError(t, send(erase, &logv1.EraseRequest{TopicId: own}))
	for method := range requests("", 0) {
		name := "orders" + strings.ReplaceAll(method, "/", "-")
		id := create(name)
		for _, req := range requests(name, id)[method] {
			require.NoError(t, send(method, req), method)
		}
	}
}
