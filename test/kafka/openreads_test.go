package kafka_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil/txntest"
)

// The isolation levels of Fetch and ListOffsets.
const (
	readUncommitted = 0
	readCommitted   = 1
)

// openTopic has a plain record at the offsets 0 and 2, and an open one at 1. Each is a second newer than the one before.
type openTopic struct {
	*rawConn
	name  string
	first time.Time
	job   *txntest.Producer
}

func newOpenTopic(t *testing.T, c *cluster, name string, settings ...string) *openTopic {
	c.createTopic(name, 1, settings...)
	o := &openTopic{rawConn: dial(t, c.broker), name: name, first: time.Now(), job: txntest.New(t, []string{c.broker}, name)}
	plain := newClient(t, c.broker)
	require.NoError(t, plain.ProduceSync(t.Context(), o.record(0)).FirstErr())
	o.job.Write(o.record(1))
	require.NoError(t, plain.ProduceSync(t.Context(), o.record(2)).FirstErr())
	return o
}

func (o *openTopic) timeOf(offset int64) int64 { return o.first.UnixMilli() + 1000*offset }

func (o *openTopic) record(offset int64) *kgo.Record {
	return &kgo.Record{Topic: o.name, Key: []byte{byte(offset)}, Value: []byte("value"), Timestamp: time.UnixMilli(o.timeOf(offset))}
}

// list returns the offset that ListOffsets finds for each timestamp.
func (o *openTopic) list(isolation int8, timestamps ...int64) (offsets []int64) {
	for _, at := range timestamps {
		asked := kmsg.ListOffsetsRequestTopic{Topic: o.name, Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: at}}}
		req := &kmsg.ListOffsetsRequest{Version: 7, IsolationLevel: isolation, Topics: []kmsg.ListOffsetsRequestTopic{asked}}
		got := ask[*kmsg.ListOffsetsResponse](o.rawConn, req).Topics[0].Partitions[0]
		require.Zero(o.t, got.ErrorCode)
		offsets = append(offsets, got.Offset)
	}
	return offsets
}

// ends returns the latest offset of ListOffsets, and the high watermark and the last stable offset of a Fetch from an offset.
func (o *openTopic) ends(isolation int8, from int64) []int64 {
	req := fetchWithin(0, fetchRequest(o.name, from, 0))
	req.IsolationLevel = isolation
	got := ask[*kmsg.FetchResponse](o.rawConn, req).Topics[0].Partitions[0]
	require.Zero(o.t, got.ErrorCode)
	return append(o.list(isolation, -1), got.HighWatermark, got.LastStableOffset)
}

func TestReadsBesideAnOpenTransaction(t *testing.T) {
	t.Parallel()
	c := start(t, oneNode)

	t.Run("a reader reaches its end", func(t *testing.T) {
		o := newOpenTopic(t, c, "sales")
		require.Equal(t, []int64{1, 1, 1}, o.ends(readUncommitted, 0))
		require.Equal(t, []int64{1, 3, 1}, o.ends(readCommitted, 0))
		require.Equal(t, []fetchResult{{0, 1, 1, 1}}, fetchAsk(o.rawConn, fetchRequest(o.name, 0, 0)))
		require.Equal(t, []int64{1, 2, 1}, o.ends(readUncommitted, 2), "KF5")
		o.job.Commit()
		require.Equal(t, []int64{3, 3, 3}, o.ends(readUncommitted, 0))
	})

	t.Run("state has its true end", func(t *testing.T) {
		for _, o := range []*openTopic{newOpenTopic(t, c, "offsets", "cleanup.policy=compact"), newOpenTopic(t, c, "counts-changelog")} {
			require.Equal(t, []int64{3, 3, 1}, o.ends(readUncommitted, 0), o.name)
			require.Equal(t, []int64{1, 3, 1}, o.ends(readCommitted, 0), o.name)
		}
	})

	t.Run("a search", func(t *testing.T) {
		o := newOpenTopic(t, c, "timed")
		times := []int64{o.timeOf(0), o.timeOf(1), o.timeOf(2), o.timeOf(3), -3}
		require.Equal(t, []int64{0, 1, 2, -1, 2}, o.list(readUncommitted, times...))
		require.Equal(t, []int64{0, -1, -1, -1, 0}, o.list(readCommitted, times...))
		o.job.Abort()
		require.Equal(t, []int64{0, 2, 2, -1, 2}, o.list(readUncommitted, times...))
	})

	t.Run("only aborted records", func(t *testing.T) {
		c.createTopic("aborted", 1)
		x := beginTransactor(t, c.broker, "aborted")
		for range 3 {
			x.write(0, "aborted")
		}
		require.NoError(t, x.abort())
		for from := range int64(3) {
			for version, next := range map[int16]int64{4: 3, 9: 3, 10: from, 11: 3} {
				if from == 0 && version < 11 { // no marker can precede that offset
					next = 0
				}
				req := fetchWithin(0, fetchRequest(x.name, from, 0))
				req.Version = version
				require.Equal(t, []fetchResult{{0, 0, next, 3}}, fetchAsk(x.rawConn, req), "version %d from %d", version, from)
			}
		}
	})
}

// The reader has a proxy of its own, and a wait that outlasts the test.
func TestTheEndOfATransactionEndsAWaitingFetch(t *testing.T) {
	t.Parallel()
	c := start(t)
	c.createTopic("orders", 1)
	x := beginTransactor(t, c.broker, "orders")
	reader := dial(t, c.addProxy().broker)
	for offset := range int64(6) {
		isCommit := offset%2 == 0
		x.write(0, "order")
		req := fetchRequest(x.name, offset, 0)
		req.IsolationLevel = int8(offset / 3)
		reader.send(req)
		require.NoError(t, persist(func() error { return x.endOnce(isCommit) }))
		want := fetchResult{next: offset + 1, end: offset + 1}
		if isCommit {
			want.count = 1
		}
		require.Equal(t, []fetchResult{want}, fetchReceive(reader, req))
	}
}
