package replica_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestPinsFromFormat3AreIndexedOnALowDisk(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		f := bootFull(t, 1, entry.FormatTables)
		r := f.leader().r
		s := reminders{&sparseTopic{cluster: f.cluster, name: "k", queue: record.Consumer{Topic: "k", Name: "q", Queue: true}}}
		settings := record.TopicConfig{Keys: record.KeysHistory, KeepUnfinished: true, RetainAge: time.Second, RetainSize: 1 << 30}
		require.NoError(t, r.CreateTopic(t.Context(), "k", settings, 0))
		s.receive()
		s.schedule("ann bob")
		s.pin()
		s.put("-ann")
		s.compact()
		_ = f.fill("big")
		f.setFree(f.leader(), fullReserve*3/4)
		time.Sleep(10 * time.Second)
		require.NoError(t, r.Upgrade(t.Context()))
		require.True(t, new(s.now()).AwaitsPass())
		s.pin()
		s.requireRows(1)
		require.True(t, r.Stats().DiskLow)
	})
}

func TestAnOutdatedTopicKeepsNoOtherFromExpiring(t *testing.T) {
	t.Parallel()
	const age = 20 * time.Second
	for _, settings := range []record.TopicConfig{{}, {RetainAge: age}} {
		withSizes(t, 1, func(cfg *replica.Config) {
			cfg.Retain.Age = age
			cfg.OutdatedTopics = func() map[string]record.TopicConfig { return map[string]record.TopicConfig{"audit": settings} }
		}, func(t *testing.T, c sizedCluster) {
			c.create("audit", settings)
			c.create("other", settings)
			c.create("longer", record.TopicConfig{RetainAge: time.Hour})
			c.ensureQueue("longer", "send", time.Hour)
			for _, name := range []string{"audit", "other", "longer", "longer.dead"} {
				c.fill(name, 10)
			}
			time.Sleep(age)
			c.fill("other", 20)
			require.Equal(t, 20, c.kept("other"))
			for _, name := range []string{"audit", "longer", "longer.dead"} {
				require.Equal(t, 10, c.kept(name), name)
			}
		})
	}
}
