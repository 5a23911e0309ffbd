package e2e_test

import (
	"path/filepath"
	"sort"
	"time"

	"github.com/stretchr/testify/require"
)

// migrate packs the records of an old format under load, and waits until all old segments are gone. Searches by time must not change.
func (w *world) migrate(topics ...string) {
	w.t.Helper()
	before := w.timeSearches(topics...)
	w.requireFormat(newestFormat, w.Nodes...)
	load := w.loadOf(w.proxy, "meanwhile")
	load.more(20)
	w.admin(bin, "erase", "-wait") // so short a log would wait five minutes for its flush
	load.finish()
	w.admin(bin, "topic", "delete", "-yes", "meanwhile")
	for _, n := range w.Nodes {
		first, err := filepath.Glob(filepath.Join(n.DataDir, "raft", "log", "00000000000000000001-*.seg"))
		require.NoError(w.t, err)
		require.Empty(w.t, first)
	}
	w.requireTimeSearches(before)
}

type timeSearch struct {
	topic string
	at    time.Time
}

// timeSearches returns the results of searches that close in on the append time of each topic's middle record.
func (w *world) timeSearches(topics ...string) map[timeSearch]uint64 {
	c, results := w.clientOf(w.proxy), map[timeSearch]uint64{}
	for _, topic := range topics {
		middle := w.topicNextOffset("client", topic) / 2
		sort.Search(1<<61, func(nanos int) bool {
			s := timeSearch{topic, time.Unix(0, int64(nanos))}
			offset, err := c.Topic(topic).OffsetAt(w.ctx, s.at)
			require.NoError(w.t, err)
			results[s] = offset
			return offset > middle
		})
	}
	return results
}

func (w *world) requireTimeSearches(want map[timeSearch]uint64) {
	c := w.clientOf(w.proxy)
	for s, offset := range want {
		got, err := c.Topic(s.topic).OffsetAt(w.ctx, s.at)
		require.NoError(w.t, err)
		require.Equal(w.t, offset, got, "%s at %s", s.topic, s.at)
	}
}
