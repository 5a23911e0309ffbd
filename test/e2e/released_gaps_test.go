package e2e_test

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// This file has the parts of a sample that need format 6: gaps, the frames of proxies, deleted queues, and a history that
// spans partitions.

// sampleReplaced is a topic that a restore has replaced, at a loss. Its cursor "cache" is stopped, and its queue "gone" is deleted.
type sampleReplaced struct {
	Topic    string
	FormerID uint64
}

func (s *sampleWriter) writeFormat6(prefix string) {
	s.writeReplaced(prefix + "replaced")
	s.writeFrame(prefix + "framed")
	s.writeGrown(prefix+"grown-history", client.TopicSettings{Keys: new(client.KeysHistory)})
}

// writeReplaced makes a topic with records on both sides of a gap. The request ids before it are those of its predecessor.
func (s *sampleWriter) writeReplaced(name string) {
	ctx := s.w.ctx
	topic := s.create(name, client.TopicSettings{Keys: new(client.KeysHistory)})
	s.produce(name, "ann", "bob")
	s.ok(topic.Cursor("cache").Rewind(ctx, 1))
	s.ok(topic.Queue("work").Ensure(ctx, &logv1.QueueSettings{}))
	former, err := topic.Describe(ctx)
	require.NoError(s.w.t, err)

	dir := s.w.t.TempDir()
	backup := filepath.Join(dir, sampleBackup)
	s.w.viaProxy(s.programs, "backup", "-topic", name, "-o", backup)
	s.ok(topic.Produce(ctx, &logv1.Record{Key: []byte("lost")}))
	s.w.admin(s.programs, "topic", "restore", "-i", backup, "-work-dir", filepath.Join(dir, "work"), "-no-erasures", "-replace", "-yes", name)
	s.produce(name, "ann", "cy")

	s.ok(topic.Queue("gone").Ensure(ctx, &logv1.QueueSettings{}))
	require.NoError(s.w.t, topic.Queue("gone").Delete(ctx))
	s.Replaced = append(s.Replaced, sampleReplaced{name, former.GetId()})
}

// writeFrame makes a topic with a batch that the proxy has compressed.
func (s *sampleWriter) writeFrame(name string) {
	const keptBytes = "logd_replica_kept_frames_bytes_total"
	s.create(name, client.TopicSettings{})
	part := &logv1.TopicRecords{Topic: name}
	for i := range 40 {
		part.Records = append(part.Records, &logv1.Record{Value: []byte(strings.Repeat(fmt.Sprint("order ", i), 200))})
	}
	before := s.w.metric(s.w.Nodes[0], keptBytes)
	s.ok(logv1.NewTopicsClient(s.c.Conn()).ProduceBatch(s.w.ctx, &logv1.ProduceBatchRequest{Parts: []*logv1.TopicRecords{part}}))
	require.Greater(s.w.t, s.w.metric(s.w.Nodes[0], keptBytes), before)
}

// requirePast requires what only the cluster that has replaced the topic knows.
func (r sampleReplaced) requirePast(w *world, c *client.Client) {
	topic := c.Topic(r.Topic)
	_, err := topic.WithID(r.FormerID).Read(w.ctx, 0)
	require.NoError(w.t, err)
	_, err = topic.Cursor("cache").Next(w.ctx, "", 0)
	require.Equal(w.t, apierr.ReasonTombstonesMissed, apierr.ReasonOf(err))
	_, err = topic.Queue("gone").Receive(w.ctx, client.ReceiveOptions{})
	require.Equal(w.t, apierr.ReasonQueueNotFound, apierr.ReasonOf(err))
}
