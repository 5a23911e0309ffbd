package replica_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

// bootPacked boots a cluster that packs early.
func bootPacked(t *testing.T, nodes int, conf func(*replica.Config)) *cluster {
	return boot(t, nodes, func(c *replica.Config) {
		c.SegmentBytes, c.FlushAge = 64<<10, 5*time.Second
		if conf != nil {
			conf(c)
		}
	})
}

// written is the acknowledged values of each topic, by offset.
type written map[string][]string

// write appends that many rounds of three records to each topic.
func (w written) write(c *cluster, rounds int, topics ...string) {
	c.t.Helper()
	for range rounds {
		b := replica.Batch{Timestamp: time.Now().UnixNano()}
		for _, topic := range topics {
			n := len(w[topic])
			for i := range 3 {
				w[topic] = append(w[topic], fmt.Sprintf("<%s %d> %0200x", topic, n+i, sha256.Sum256(fmt.Append(nil, topic, n+i))))
			}
			b.Parts, b.Count = append(b.Parts, record.Part{Topic: topic, Count: 3, Records: replica.Framed(w[topic][n:]...)}), b.Count+3
		}
		pending, err := c.leader().r.Submit(b)
		require.NoError(c.t, err)
		_, err = pending.Wait(context.Background())
		require.NoError(c.t, err)
	}
}

// requireOn fails unless every running node has exactly these records of the topic, from lowest on.
func (w written) requireOn(c *cluster, topic string, lowest record.Offset) {
	c.t.Helper()
	for _, n := range c.up() {
		t, err := n.r.Topics().Find(topic)
		require.NoError(c.t, err, n.id)
		at, err := n.r.Topics().Records.Lowest(t)
		require.NoError(c.t, err, n.id)
		require.Equal(c.t, lowest, at, n.id)
		got := []string{}
		for at < t.Next {
			batches, err := n.r.Topics().Records.Read(t, at, 100_000, func(n int) []byte { return make([]byte, n) })
			require.NoError(c.t, err, n.id)
			for _, b := range batches {
				values, _ := testutil.Records[string](b.Records)
				got, at = append(got, values[at-b.First:]...), b.Next()
			}
		}
		require.Equal(c.t, w[topic][lowest:], got, n.id)
	}
}

// hasOnDisk reports whether the node's segments or decompressed packs have the text.
func (n *node) hasOnDisk(text string) bool {
	decoder, err := zstd.NewReader(nil)
	require.NoError(n.c.t, err)
	defer decoder.Close()
	for _, dir := range []string{"data/log/", "data/packs/"} {
		names, _ := n.fs.List(dir)
		for _, name := range names {
			data, err := vfs.ReadFile(n.fs, dir+name)
			if strings.HasSuffix(name, ".pack") {
				data, err = decoder.DecodeAll(data, nil)
			}
			require.NoError(n.c.t, err)
			if bytes.Contains(data, []byte(text)) {
				return true
			}
		}
	}
	return false
}

func TestPacksReplaceTheLog(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, w := bootPacked(t, 3, nil), written{}
		for range 20 {
			w.write(c, 30, "a", "b", "default")
			time.Sleep(8 * time.Second)
		}
		time.Sleep(70 * time.Second)
		for _, n := range c.up() {
			v := n.r.Topics().View()
			require.Equal(t, n.r.Stats().Next, v.Packed)
			require.Less(t, len(v.Runs), 16, "merged")
			require.LessOrEqual(t, n.r.Stats().Segments, 2)
			require.Equal(t, v.Runs.Size(), n.r.Topics().Packs.Size())
		}
		c.startBound(nodeID(4), testCluster)
		require.NoError(t, c.leader().r.AddNonvoter(t.Context(), nodeID(4)))
		c.eventually(func() bool { return c.leader().r.Promote(t.Context(), nodeID(4)) == nil }, "promoted")
		w.write(c, 1, "a")
		c.awaitRest()
		for topic := range w {
			w.requireOn(c, topic, 0)
		}
		topics := c.node(nodeID(4)).r.Topics()
		s := topics.Records.Scan(nil, 0, func(uint64) bool { return true })
		for at, end := record.Position(0), topics.NextPosition(); at < end; at += 3 {
			b, err := s.Peek(end)
			require.NoError(t, err)
			require.Equal(t, at, b.Position)
			s.Advance()
		}
	})
}

func TestAPurgeRemovesDeletedRecordsFromAllFiles(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, w := bootPacked(t, 3, nil), written{}
		w.write(c, 100, "erased", "trimmed", "deleted")
		time.Sleep(10 * time.Second)
		w.write(c, 1, "erased", "deleted")
		l, away := c.leader().r, c.followers()[0]
		require.NoError(t, away.stop())
		require.NoError(t, l.TrimTopic(t.Context(), "trimmed", 0, 4))
		require.NoError(t, l.DeleteTopic(t.Context(), "deleted", 0))
		topic, err := l.Topics().Find("erased")
		require.NoError(t, err)
		purge, err := l.Erase(t.Context(), "erased", manifest.Erase{Topic: topic.ID, Ranges: []manifest.Range{{From: 7, To: 8}, {From: 301, To: 302}}})
		require.NoError(t, err)
		w["erased"][7], w["erased"][301] = string(record.Placeholder), string(record.Placeholder)
		time.Sleep(10 * time.Second)
		away.start()
		for _, n := range c.up() {
			c.eventually(func() bool { p := n.r.Packer(); return p != nil && p.Status().Purged >= purge }, "purged")
			for _, text := range []string{"<erased 7>", "<erased 301>", "<trimmed 3>", "<deleted "} {
				require.False(t, n.hasOnDisk(text), "%s on %s", text, n.id)
			}
			require.True(t, n.hasOnDisk("<erased 8>"))
		}
		w.requireOn(c, "erased", 0)
		w.requireOn(c, "trimmed", 4)
	})
}
