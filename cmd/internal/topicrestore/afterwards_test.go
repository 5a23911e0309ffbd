package topicrestore

import (
	"bytes"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/wire/placement"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/audit"
	"github.com/logd-io/logd/pkg/client"
)

// checkLostTopic writes to a topic that the new cluster lacks, and that the old one may have had.
func (g *gapped) checkLostTopic(name string) {
	t := g.t
	offset, err := g.proxy.Topic(name).Produce(g.ctx, &logv1.Record{Key: []byte("new"), Value: []byte("new")})
	require.NoError(t, err)
	require.Greater(t, offset, uint64(1e14))
	require.Equal(t, offset+1, g.describe(name).GetNext())
	for _, topic := range []string{name, "late-0"} { // the first has since come through the other ways
		require.Equal(t, []string{"new"}, g.keysIn(topic, client.Range{From: client.AtOffset(5)}))
		consumer := g.kafka(kgo.ConsumeTopics(topic))
		require.Equal(t, []string{"new"}, g.poll(consumer, 1))
		consumer.Close()
	}
	got, err := g.proxy.Topic(name).Queue("work").Receive(g.ctx, client.ReceiveOptions{Wait: time.Minute})
	require.NoError(t, err)
	require.Equal(t, offset, got[0].GetRecord().GetOffset())
}

func TestTheRequestIDOfABatchForSeveralPartitionsHolds(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.create("orders", client.TopicSettings{Partitions: new(uint32(3))})
	// Both parts of a batch have the same append time.
	send := func(id string) (locations []record.Location, isDuplicate bool) {
		parts := []*logv1.TopicRecords{{Topic: "orders"}, {Topic: "orders"}}
		for i := range 20 {
			parts[i%2].Records = append(parts[i%2].Records, &logv1.Record{Key: fmt.Append(nil, "key-", i), Value: []byte(id)})
		}
		ctx := metadata.AppendToOutgoingContext(s.ctx, record.MetadataRequestID, id)
		resp, err := logv1.NewTopicsClient(s.proxy.Conn()).ProduceBatch(ctx, &logv1.ProduceBatchRequest{Parts: parts})
		require.NoError(t, err)
		for i, p := range parts {
			more, err := placement.Locations(resp.GetPlacements(), i, len(p.GetRecords()))
			require.NoError(t, err)
			locations = append(locations, more...)
		}
		return locations, resp.GetDuplicate()
	}
	send("earlier")
	want, _ := send("kept")
	file := s.backup()
	send("lost")
	s.mustRestore(file, Options{Replace: true})

	got, isDuplicate := send("kept")
	require.True(t, isDuplicate)
	require.Equal(t, want, got)
	_, isDuplicate = send("lost")
	require.False(t, isDuplicate)
	require.Len(t, s.keysIn("orders", client.Range{}), 60)
}

func TestRecordsOfAnOldBackupKeepTheTimeThatTheyHadLeft(t *testing.T) {
	t.Parallel()
	g := &gapped{site: startSite(t, 1, nil)}
	g.create("orders", client.TopicSettings{RetainAge: new(time.Hour)})
	g.produce("orders", "due", "young")
	// The same backup, a month old. Its first record had reached its age by then.
	const month = int64(30 * 24 * time.Hour)
	from, err := openBackup(g.backup())
	require.NoError(t, err)
	header := from.Header
	header.MadeAt -= month
	var old bytes.Buffer
	to, err := export.NewWriter(&old, header)
	require.NoError(t, err)
	for _, age := range []time.Duration{2 * time.Hour, 0} {
		b, err := from.Next()
		require.NoError(t, err)
		b.Timestamp -= month + int64(age)
		require.NoError(t, to.Batch(b))
	}
	_, err = from.Next()
	require.ErrorIs(t, err, io.EOF)
	require.NoError(t, to.End())

	g.importBackup(old.Bytes())
	g.await("retention has run", func() bool { return g.describe("orders").GetLowest() > 0 })
	require.Equal(t, []string{"young"}, g.keysIn("orders", client.Range{}))
}

func TestADigestNamesAGapUntilItIsListed(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.produce("orders", "ann")
	file := s.backup()
	s.produce("orders", "lost")
	dir := t.TempDir()
	digest := func() audit.Hash {
		d, err := audit.Digest(s.ctx, s.proxy.Topic("orders"), dir, audit.DigestOptions{})
		require.NoError(t, err)
		return d.Head
	}
	before := digest()
	s.mustRestore(file, Options{Replace: true})
	s.produce("orders", "bob")
	o := audit.VerifyOptions{Heads: []audit.Hash{before, digest()}}

	_, err := audit.Verify(s.ctx, audit.ReadTopic(s.ctx, s.proxy.Topic("orders")), dir, o)
	require.ErrorContains(t, err, "removed: 1; removed before their digest: 2")
	o.Erased = []audit.Range{{First: 1, Next: 3}}
	report, err := audit.Verify(s.ctx, audit.ReadTopic(s.ctx, s.proxy.Topic("orders")), dir, o)
	require.NoError(t, err)
	require.EqualValues(t, 2, report.Matched)
}

func TestAPlanNamesTheChangesThatARestoreUndoes(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.produce("orders", "ann")
	s.giveUp("orders")
	file := s.backup()
	_, err := logv1.NewTopicsClient(s.proxy.Conn()).DeleteQueue(s.ctx, &logv1.DeleteQueueRequest{Topic: "orders", Queue: "work"})
	require.NoError(t, err)
	_, err = s.proxy.Topic("orders").Set(s.ctx, client.TopicSettings{Partitions: new(uint32(3))})
	require.NoError(t, err)
	plan := s.mustRestore(file, Options{Replace: true}).Plan.String()
	require.Contains(t, plan, "from 3 partitions to 1")
	require.Contains(t, plan, "return with their jobs: work.")
}
