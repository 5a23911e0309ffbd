package replica_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

func (w written) eraseOne(c *cluster, topic string, offset record.Offset) (purge uint64) {
	c.t.Helper()
	purge, err := c.leader().r.Erase(c.t.Context(), topic, manifest.Erase{Ranges: []manifest.Range{{From: offset, To: offset + 1}}})
	require.NoError(c.t, err)
	w[topic][offset] = string(record.Placeholder)
	return purge
}

// confirmsPurge reports whether the leader calls a purge done, and fails if a node has one of the texts then.
func (c *cluster) confirmsPurge(purge uint64, texts ...string) bool {
	c.t.Helper()
	if pending, err := c.leader().r.Unpurged(c.t.Context(), purge); err != nil || len(pending) > 0 {
		return false
	}
	time.Sleep(time.Nanosecond) // all nodes are idle then
	for _, n := range c.up() {
		for _, text := range texts {
			require.False(c.t, n.hasOnDisk(text), "%s on %s", text, n.id)
		}
	}
	return true
}

func TestErasingRecordsOfOlderFormats(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, w := bootPacked(t, 3, inFormat1), written{"default": {"<first>", "<second>"}}
		c.produce([16]byte{1}, 0, w["default"]...)
		require.NoError(t, c.leader().r.SwitchTo(entry.FormatTopics))
		parts := []record.Part{{Topic: "a", Count: 1, Key: record.Key{1}, Records: replica.Framed("\x0a\x09<with id>")}}
		withoutDigests := entry.AppendParts(entry.BeginData(nil, 1), &entry.Batch{Count: 1, Parts: parts})
		require.NoError(t, c.leader().r.Raft().Apply(withoutDigests, 0).Error())
		retry := func() record.Offset {
			res, err := c.leader().submitAndWait(replica.Batch{Count: 1, Parts: parts})
			require.NoError(t, err)
			require.NoError(t, res.Parts[0].Err)
			return res.Parts[0].Offset
		}
		w["a"] = make([]string, 1)
		w.write(c, 100, "a", "default")
		_, err := c.leader().r.Erase(t.Context(), "a", manifest.Erase{Ranges: []manifest.Range{{To: 1000}}})
		require.Error(t, err)
		require.NoError(t, c.leader().r.Upgrade(t.Context()))

		w.eraseOne(c, "default", 0)
		purge := w.eraseOne(c, "a", 0)
		c.eventually(func() bool { return c.confirmsPurge(purge, "<first>", "<with id>") }, "purged")
		require.Zero(t, retry(), "a retry is still a duplicate")
		w.requireOn(c, "default", 0)
		w.requireOn(c, "a", 0)
	})
}

func TestPurgesFinishWhileErasuresAndFailoversContinue(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, w := bootPacked(t, 3, nil), written{}
		var purges []uint64
		for i, done := 0, 0; i < 300; i++ {
			w.write(c, 1, "a")
			purges = append(purges, w.eraseOne(c, "a", record.Offset(2*i)))
			if i%100 == 50 {
				l := c.leader()
				l.losePower(uint64(i))
				l.start()
			}
			defer c.leader().r.Topics().Holds.Hold().Release() // as a task that never ends
			time.Sleep(300 * time.Millisecond)
			for done <= i && c.confirmsPurge(purges[done], fmt.Sprintf("<a %d>", 2*done)) {
				done++
			}
			require.Less(t, i-done, 60, "erasures that await their purge")
		}
		require.Less(t, len(c.leader().r.Topics().View().Runs), 32, "merges get their turn")
		time.Sleep(time.Second)
		w.requireOn(c, "a", 0)
	})
}

func TestErasuresBeyondTheLimitWaitForAPurge(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		l := bootPacked(t, 1, func(c *replica.Config) { c.SegmentBytes = 2 << 20 }).leader()
		eraseNewRecords := func() error {
			res, err := l.submitAndWait(replica.Batch{Count: manifest.MaxRanges, Parts: []record.Part{{Topic: "a", Count: manifest.MaxRanges, Records: make([]byte, manifest.MaxRanges)}}})
			require.NoError(t, err)
			var erase manifest.Erase
			for at := res.Parts[0].Offset; len(erase.Ranges) < manifest.MaxRanges; at++ {
				erase.Ranges = append(erase.Ranges, manifest.Range{From: at, To: at + 1})
			}
			_, err = l.r.Erase(t.Context(), "a", erase)
			return err
		}
		var err error
		for i := 0; i < 30 && err == nil; i++ {
			err = eraseNewRecords()
		}
		require.ErrorIs(t, err, replica.ErrTooManyErasures)
		time.Sleep(5 * time.Second)
		require.NoError(t, eraseNewRecords())
	})
}
