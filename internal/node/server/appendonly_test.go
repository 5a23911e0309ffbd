package server_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/server"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func (r *topicRig) setAppendOnly(topic string, is bool) callResult[*logv1.Topic] {
	return call(r.root.SetTopic(r.ctx, &logv1.SetTopicRequest{Topic: topic, AppendOnly: &is}))
}

// headerValues returns all values that a stored record has for a header.
func (r *topicRig) headerValues(topic string, offset uint64, name string) (values []string) {
	for _, h := range call(r.root.Consume(r.ctx, &logv1.TopicConsumeRequest{Topic: topic, Offset: offset})).ok(r.t).Record.Headers {
		if h.Key == name {
			values = append(values, string(h.Value))
		}
	}
	return values
}

func TestEveryWriteToAnAppendOnlyTopicNamesItsWriter(t *testing.T) {
	r := startKeyRig(t)
	r.create().ok(t)
	forged := recordTo("orders", "x")
	forged.Record.Headers = []*logv1.Header{header(record.HeaderWriter, "bob"), header(record.HeaderSalt, "0")}
	call(r.alice.Produce(withRequestID(t, "early"), forged)).ok(t)
	require.EqualValues(t, 1, r.setAppendOnly("orders", true).ok(t).AppendOnlyFrom)
	require.True(t, call(r.alice.Produce(withRequestID(t, "early"), forged)).ok(t).Duplicate)

	for _, isRetry := range []bool{false, true} {
		require.Equal(t, isRetry, call(r.alice.Produce(withRequestID(t, "one"), forged)).ok(t).Duplicate)
		require.Equal(t, isRetry, call(r.alice.Produce(withRequestID(t, "plain"), recordTo("orders2", "x"))).ok(t).Duplicate)
		require.Equal(t, isRetry, call(r.alice.ProduceBatch(withRequestID(t, "batch"), batchOf([]string{"orders", "a", "b"}))).ok(t).Duplicate)
		require.Equal(t, isRetry, call(r.jobsOf("alice").Schedule(withRequestID(t, "job"), inHours(1, "orders", "x"))).ok(t).Duplicate)
		write := &logv1.AppendKeysRequest{Parts: []*logv1.KeyRecords{toKey("k", 1, ifAbsent())}}
		require.Equal(t, isRetry, call(r.keys.Append(withRequestID(t, "key"), write)).ok(t).Duplicate)
	}
	require.IsType(t, apierr.RequestIDReused{}, call(r.alice.Produce(withRequestID(t, "one"), recordTo("orders", "y"))).refusal(t))
	stream := call(r.alice.ProduceStream(r.ctx)).ok(t)
	require.NoError(t, stream.Send(forged))
	call(stream.Recv()).ok(t)
	require.Equal(t, []any{7}, outcomes(t, sendParts(t, r.append(), 0, partOf("orders", "x")).ok(t)))

	salts := map[string]bool{}
	for offset := uint64(1); offset <= 7; offset++ {
		require.Equal(t, []string{"alice"}, r.headerValues("orders", offset, record.HeaderWriter), offset)
		for _, salt := range r.headerValues("orders", offset, record.HeaderSalt) {
			require.Regexp(t, "^[0-9a-f]{32}$", salt)
			salts[salt] = true
		}
	}
	require.Len(t, salts, 7)
	require.Empty(t, r.headerValues("orders2", 0, record.HeaderWriter))

	r.setMail(nil).ok(t)
	r.setAppendOnly("orders.dead", true).ok(t)
	r.ack(logv1.AckAction_ACK_ACTION_GIVE_UP, call(r.alice.Receive(r.ctx, mail(1, 0))).ok(t).Deliveries[0].Receipt).ok(t)
	require.Equal(t, []string{""}, r.headerValues("orders.dead", 0, record.HeaderWriter))
}

func TestOnlyAKnownRequestIDIsADuplicate(t *testing.T) {
	r := startTopics(t, onlyOrders)
	s := r.append()
	part := partOf("orders", "x")
	part.RequestKey = []byte("sixteen bytes id")
	for _, seq := range []uint64{0, 0, 1, 1} {
		require.Equal(t, seq == 1, sendParts(t, s, seq, part).ok(t).Parts[0].Duplicate)
	}
	for _, isRetry := range []bool{false, true} {
		require.Equal(t, isRetry, call(r.root.Produce(withRequestID(t, "id"), recordTo("default", "x"))).ok(t).Duplicate)
	}
}

func TestABatchThatOutgrowsItsLimitEndsTheStream(t *testing.T) {
	r := startTopics(t, onlyOrders)
	r.fill("orders", "a")
	r.setAppendOnly("orders", true).ok(t)
	err := sendParts(t, r.append(), 0, partOf("orders", slices.Repeat([]string{"x"}, 16_000)...), partOf("orders", "later")).refusal(t)
	require.Equal(t, apierr.BatchGrowth{Topic: "orders", PerRecord: uint64(record.WriterBytes("alice"))}, err)
	require.Equal(t, []string{"a"}, r.all("orders"))
}

func TestOnlyACallOfItsOwnClearsAppendOnly(t *testing.T) {
	var block atomic.Pointer[record.TopicConfig]
	block.Store(new(record.TopicConfig))
	r := startTopics(t, onlyOrders, func(c *server.Config) {
		c.Retention = func() *nodev1.Retention { return &nodev1.Retention{AgeNanos: 1, Bytes: 99} }
		c.DeclaredTopic = func(string) (record.TopicConfig, bool) { return *block.Load(), block.Load().NonZero() != 0 }
	})
	r.fill("orders", "a")
	r.setAppendOnly("orders", true).ok(t)
	set := func(req *logv1.SetTopicRequest) callResult[*logv1.Topic] {
		req.Topic = "orders"
		return call(r.root.SetTopic(r.ctx, req))
	}
	refused := apierr.AppendOnly{Topic: "orders"}
	hour := new(uint64(3600))
	require.Equal(t, refused, set(&logv1.SetTopicRequest{RetainSeconds: hour}).refusal(t))
	require.Equal(t, refused, set(&logv1.SetTopicRequest{Preview: &logv1.TopicChange{RetainBytes: new(uint64(1 << 20))}}).refusal(t))
	require.Equal(t, refused, call(r.root.TrimTopic(r.ctx, &logv1.TrimTopicRequest{Topic: "orders", Before: 1})).refusal(t))
	require.Equal(t, refused, call(r.root.DeleteTopic(r.ctx, &logv1.DeleteTopicRequest{Topic: "orders"})).refusal(t))
	require.ErrorContains(t, set(&logv1.SetTopicRequest{AppendOnly: new(false), RetainSeconds: hour}).err, "a call of its own")
	require.ErrorContains(t, r.setAppendOnly("default", true).err, "cannot have it")
	requireDenied(t, call(r.alice.SetTopic(r.ctx, &logv1.SetTopicRequest{Topic: "orders", AppendOnly: new(false)})).err)

	block.Store(&record.TopicConfig{AppendOnly: true})
	require.ErrorContains(t, r.setAppendOnly("orders", false).err, "would undo this")
	block.Store(&record.TopicConfig{RetainAge: time.Hour})
	require.ErrorContains(t, r.setAppendOnly("orders", false).err, "retain_age would then delete records")
	block.Store(new(record.TopicConfig))

	previewed := set(&logv1.SetTopicRequest{Preview: &logv1.TopicChange{AppendOnly: new(false)}}).ok(t)
	require.True(t, previewed.AppendOnly)
	require.Equal(t, []uint64{1, 99}, []uint64{previewed.Preview.Records, previewed.Preview.ClusterBytes})
	cleared := r.setAppendOnly("orders", false).ok(t)
	require.False(t, cleared.AppendOnly)
	require.Zero(t, cleared.AppendOnlyFrom)
	require.NotEmpty(t, r.log.With("audit", "principal=root", "topic=orders append_only=false"))
}
