package server_test

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// keyRig calls the service Keys as alice, on the topic orders.
type keyRig struct {
	*topicRig
	keys logv1.KeysClient
}

func startKeyRig(t *testing.T) keyRig { return keyRigOf(startTopics(t, onlyOrders)) }

func keyRigOf(r *topicRig) keyRig {
	return keyRig{r, logv1.NewKeysClient(r.dial(tlsconf.RoleClient, "alice"))}
}

func (r keyRig) create() callResult[*logv1.Topic] {
	return call(r.root.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: "orders", Keys: logv1.KeyMode_KEY_MODE_HISTORY}))
}

func (r keyRig) write(parts ...*logv1.KeyRecords) callResult[*logv1.AppendKeysResponse] {
	return call(r.keys.Append(r.ctx, &logv1.AppendKeysRequest{Parts: parts}))
}

func (r keyRig) get(key string, before uint64) callResult[*logv1.GetKeyResponse] {
	return call(r.keys.Get(r.ctx, &logv1.GetKeyRequest{Topic: "orders", Key: []byte(key), ScanBefore: before}))
}

func (r keyRig) history(key string, withDeleted bool) (offsets []uint64) {
	for page := (&logv1.ReadKeyResponse{More: true}); page.More; {
		page = call(r.keys.Read(r.ctx, &logv1.ReadKeyRequest{Topic: "orders", Key: []byte(key), Offset: page.Next, Limit: 2, WithDeleted: withDeleted})).ok(r.t)
		require.LessOrEqual(r.t, len(page.Records), 2)
		for _, rec := range page.Records {
			offsets = append(offsets, rec.Offset)
		}
	}
	return offsets
}

// toKey returns a part of n records.
func toKey(key string, n int, c *logv1.KeyCondition) *logv1.KeyRecords {
	return &logv1.KeyRecords{Topic: "orders", Key: []byte(key), Condition: c, Records: slices.Repeat([]*logv1.Record{{}}, n)}
}

func ifAbsent() *logv1.KeyCondition {
	return &logv1.KeyCondition{Expected: &logv1.KeyCondition_Exists{}}
}

func ifAt(offset, topicID uint64) *logv1.KeyCondition {
	return &logv1.KeyCondition{Expected: &logv1.KeyCondition_Offset{Offset: offset}, TopicId: topicID}
}

func TestKeysAreWrittenReadAndDeleted(t *testing.T) {
	r := startKeyRig(t)
	id, once := r.create().ok(t).Id, metadata.AppendToOutgoingContext(r.ctx, record.MetadataRequestID, "once")
	for range 2 {
		got := call(r.keys.Append(once, &logv1.AppendKeysRequest{Parts: []*logv1.KeyRecords{toKey("a", 3, ifAbsent()), toKey("\xff", 1, nil)}})).ok(t)
		require.Equal(t, [][]uint64{{2, 3}, {id, id}}, [][]uint64{got.Offsets, got.TopicIds})
	}
	for _, c := range []*logv1.KeyCondition{ifAbsent(), ifAt(1, 0), ifAt(2, id+1)} {
		require.Equal(t, apierr.KeyConflict{Topic: "orders", TopicID: id, Key: "a", Exists: true, Offset: 2}, r.write(toKey("b", 1, nil), toKey("a", 1, c)).refusal(t))
	}
	require.Equal(t, []uint64{0, 1, 2}, r.history("a", false))
	require.EqualValues(t, 3, r.get("\xff", 0).ok(t).Record.Offset)

	require.EqualValues(t, 4, call(r.keys.Delete(r.ctx, &logv1.DeleteKeyRequest{Topic: "orders", Key: []byte("a"), Condition: ifAt(2, id)})).ok(t).Offset)
	require.Equal(t, apierr.KeyNotFound{Topic: "orders"}, r.get("a", 0).refusal(t))
	r.write(toKey("a", 1, ifAbsent())).ok(t)
	require.Equal(t, []uint64{5}, r.history("a", false))
	require.Equal(t, []uint64{0, 1, 2, 4, 5}, r.history("a", true))

	done := call(r.alice.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: "orders", Cursor: "c"})).ok(t).Done
	finish := func(key string) apierr.Reason {
		return apierr.ReasonOf(call(r.keys.Append(r.ctx, &logv1.AppendKeysRequest{Parts: []*logv1.KeyRecords{toKey(key, 1, ifAbsent())}, Done: done})).err)
	}
	require.Equal(t, []apierr.Reason{apierr.ReasonConflict, "", apierr.ReasonAlreadyDone}, []apierr.Reason{finish("a"), finish("b"), finish("c")})

	longest := make([]byte, record.MaxBytes-4)
	r.write(toKey(string(longest), 1, ifAbsent())).ok(t)
	call(r.keys.Delete(r.ctx, &logv1.DeleteKeyRequest{Topic: "orders", Key: longest})).ok(t)
}

func TestRefusedCallsOnKeysNameTheirCause(t *testing.T) {
	r, key := keyRigOf(startTopics(t, onlyOrders)), []byte("k")
	for part, want := range map[*logv1.KeyRecords]string{
		toKey("k", 1, ifAbsent()):                                                 "logd topic create -keys history orders",
		toKey("", 1, ifAbsent()):                                                  "parts[0].key: it is empty",
		toKey("k", 0, ifAbsent()):                                                 "at least one record",
		toKey("k", 1, &logv1.KeyCondition{}):                                      "set its offset or exists",
		toKey(string(make([]byte, 1<<16)), 17, nil):                               "split the batch",
		{Topic: "audit", Key: key, Delete: true}:                                  "PermissionDenied",
		{Topic: "orders", Key: key, Delete: true, Records: []*logv1.Record{{}}}:   "a deletion has no records",
		{Topic: "orders", Key: key, Records: []*logv1.Record{{Key: []byte("b")}}}: "its key differs",
		{Topic: "orders", Key: key, Records: []*logv1.Record{{Tombstone: true}}}:  "set the part's delete",
	} {
		require.ErrorContains(t, r.write(part).err, want)
	}
	require.ErrorContains(t, call(r.keys.Get(r.ctx, &logv1.GetKeyRequest{Topic: "audit", Key: key})).err, "PermissionDenied")
	require.Equal(t, apierr.TopicNotFound{Topic: "orders"}, r.get("k", 0).refusal(t))
	require.ErrorContains(t, call(r.alice.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: "orders", Keys: logv1.KeyMode_KEY_MODE_HISTORY})).err, "manage")
	require.Equal(t, []string{"default"}, r.listed(r.root, &logv1.ListTopicsRequest{}))

	r.fill("orders", "x")
	r.setMail(nil).ok(t)
	require.ErrorContains(t, r.write(toKey("k", 1, ifAbsent())).err, "logd topic set -keys history orders")
	require.Equal(t, apierr.TopicExists{Topic: "orders"}, r.create().refusal(t))
	newest := logv1.KeyMode_KEY_MODE_NEWEST
	for _, topic := range []string{"orders", "orders" + record.DeadSuffix} {
		require.ErrorContains(t, call(r.root.SetTopic(r.ctx, &logv1.SetTopicRequest{Topic: topic, Keys: &newest})).err, "delete the queue first")
	}

	call(r.root.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: "prices", Keys: newest})).ok(t)
	require.ErrorContains(t, call(r.root.Receive(r.ctx, &logv1.ReceiveRequest{Topic: "prices", Queue: "q"})).err, "use a cursor")
}

func TestKeysWithoutAnIndexAreScannedInSteps(t *testing.T) {
	r := startKeyRig(t)
	call(r.root.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: "orders"})).ok(t)
	r.write(toKey("a", 5, nil)).ok(t)
	filler := toKey("b", 10, nil)
	filler.Records[0].Value = make([]byte, 100_000)
	for range 18 {
		r.write(filler).ok(t)
	}
	require.EqualValues(t, 184, r.get("b", 0).ok(t).Record.Offset)
	got := r.get("a", 0).ok(t)
	require.Nil(t, got.Record)
	for got.ScanBefore != 0 {
		got = r.get("a", got.ScanBefore).ok(t)
	}
	require.EqualValues(t, 4, got.Record.Offset)
	require.Equal(t, apierr.KeyNotFound{Topic: "orders"}, r.get("b", 5).refusal(t))
	require.True(t, call(r.keys.Read(r.ctx, &logv1.ReadKeyRequest{Topic: "orders", Key: []byte("c")})).ok(t).More)
	r.write(toKey("a", 1, nil)).ok(t)
	call(r.root.TrimTopic(r.ctx, &logv1.TrimTopicRequest{Topic: "orders", Before: 2})).ok(t)
	require.Equal(t, []uint64{2, 3, 4, 185}, r.history("a", false))
	offsets, pages := r.newestFirst("a")
	require.Equal(t, []uint64{185, 4, 3, 2}, offsets)
	require.Greater(t, pages, 1)
}

func TestARefusalOnKeysSparesTheRestOfItsBatch(t *testing.T) {
	r := startKeyRig(t)
	r.create().ok(t)
	node := nodev1.NewNodeClient(r.dial(tlsconf.RoleAdmin, "root"))
	create := func(topic, key string) *nodev1.Part { // its record only looks like a tombstone
		return &nodev1.Part{Topic: topic, Count: 1, Records: record.AppendToBatch(nil, record.Tombstone([]byte(key), 1)), Condition: call(proto.Marshal(ifAbsent())).ok(t)}
	}
	s := call(node.Append(metadata.AppendToOutgoingContext(r.ctx, record.MetadataLocations, "true"))).ok(t)
	for range 2 {
		got := sendParts(t, s, 0, create("orders", "a"), create("orders", "a"), create("default", "a"), create("orders", ""), create("orders", "b")).ok(t)
		require.Equal(t, []any{0, codes.FailedPrecondition, codes.FailedPrecondition, codes.InvalidArgument, 1}, outcomes(t, got))
	}
	for key, position := range map[string]uint64{"a": 1, "absent": 2} {
		req := &nodev1.FetchKeyRequest{Request: call(proto.Marshal(&logv1.GetKeyRequest{Topic: "orders", Key: []byte(key)})).ok(t)}
		require.Equal(t, position, call(node.FetchKey(r.ctx, req)).ok(t).Position)
		req.MinPosition = 3
		require.Equal(t, apierr.PositionUnknown{Visible: 2}, call(node.FetchKey(r.ctx, req)).refusal(t))
	}
}

func TestAReturningNodeServesNoKeyBeforeItHasCaughtUp(t *testing.T) {
	r := startKeyRig(t)
	r.create().ok(t)
	r.write(toKey("a", 1, nil)).ok(t)
	r.updateView(func(v *replica.View) { v.Ready = false })
	require.IsType(t, apierr.Behind{}, r.get("a", 0).refusal(t))
}
