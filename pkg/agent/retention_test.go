package agent_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// operateThree starts a cluster of three with those settings, and returns its nodes with the leader first.
func (w *world) operateThree(keep config.Retain, declared ...config.Topic) []*operatedNode {
	w.heartbeat = 3 * time.Second // long, so that a busy machine causes no election
	var all []*operatedNode
	for i := range 3 {
		c := w.config(fmt.Sprint("n", i), 3)
		c.Retain, c.Declared = keep, declared
		all = append(all, w.operate(c))
	}
	leader := leaderOf(w.t, all[0].node, all[1].node, all[2].node)
	i := slices.IndexFunc(all, func(o *operatedNode) bool { return o.node == leader })
	return slices.Concat(all[i:], all[:i])
}

// One node has missed the reload that raised every limit, and is then elected.
func TestANodeWithOldSettingsDeletesNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	all := w.operateThree(config.Retain{Age: 9 * time.Hour}, config.Topic{Name: "audit", RetainAge: 9 * time.Hour}, config.Topic{Name: "brief", RetainAge: time.Hour})
	leader, stale, third := all[0], all[1], all[2]
	leader.awaitTopics("audit 0-0 9h", "brief 0-0 1h", "default 0-0 0h")
	leader.write("audit", 1, 1)
	leader.write("default", 1, 1)

	stale.cfg.Retain.Age = time.Hour
	stale.cfg.Declared = []config.Topic{{Name: "audit", RetainAge: time.Hour}, {Name: "brief", RetainAge: time.Hour}}
	stale.reload()
	leader.awaitPage("/api/status", "differs between this leader and "+stale.ID())
	_, err := nodev1.NewNodeClient(w.dial(leader.node, tlsconf.RoleAdmin)).TransferLeadership(leader.ctx, &nodev1.TransferLeadershipRequest{TargetId: stale.ID()})
	require.NoError(t, err)
	stale.waitUntil("leads", func(v replica.View) bool { return v.IsLeader && v.Ready })

	stale.write("brief", 1, 1)
	for _, o := range all {
		o.clockSkew.Store(int64(2 * time.Hour))
	}
	stale.awaitTopics("audit 0-1 9h", "brief 1-1 1h", "default 0-1 0h")

	third.cfg.Retain, third.cfg.Declared = stale.cfg.Retain, stale.cfg.Declared
	third.reload()
	stale.awaitTopics("audit 1-1 1h", "brief 1-1 1h", "default 1-1 0h")
}

// The followers have a topic block that exempts a topic from the retain settings. The leader lacks that block, but
// keeps the topic's records. A new topic block that only the leader has takes no effect.
func TestTheTopicBlocksOfAMajorityDecide(t *testing.T) {
	t.Parallel()
	brief := config.Topic{Name: "brief", RetainAge: time.Hour}
	all := newWorld(t).operateThree(config.Retain{Age: time.Hour}, brief)
	leader := all[0]
	leader.awaitTopics("brief 0-0 1h", "default 0-0 0h")
	leader.write("audit", 1, 1)
	leader.write("brief", 1, 1)
	for _, o := range all {
		o.cfg.Declared = []config.Topic{brief, {Name: "audit", RetainAge: 9 * time.Hour}}
		if o == leader {
			o.cfg.Declared = []config.Topic{brief, {Name: "own", RetainAge: time.Minute}}
		}
		o.reload()
	}
	leader.awaitPage("/api/status", `differs between this leader and \S+, `, `own.* is not applied: no majority`)
	for _, o := range all {
		o.clockSkew.Store(int64(2 * time.Hour))
	}
	leader.awaitTopics("audit 0-1 0h", "brief 1-1 1h", "default 0-0 0h")

	leader.cfg.Declared = []config.Topic{brief}
	leader.reload()
	leader.awaitPage("/api/status", `retention is paused for topic \S+audit`)
	leader.awaitPage("/metrics", `logd_topics_blocks_failing 1`)
}

func TestADeclaredSizeDeletesOnlyWithAMajority(t *testing.T) {
	t.Parallel()
	all := newWorld(t).operateThree(config.Retain{}, config.Topic{Name: "a"})
	leader := all[0]
	declare := func(o *operatedNode, size config.Size, keep bool) []string {
		o.cfg.Declared = []config.Topic{{Name: "a", RetainSize: size, KeepUnfinished: keep}}
		return o.reload()
	}
	leader.awaitTopics("a 0-0 0h", "default 0-0 0h")
	leader.write("a", 5, 500_000)
	require.Equal(t, []string{`a change of retain_size deletes 3 records of topic "a": its lowest offset goes from 0 to 3, and 2 are left`},
		declare(leader, config.MiB, false))
	leader.awaitPage("/api/status", `no majority of voters has a retain_size`)
	declare(all[1], 2*config.MiB, false)
	leader.awaitTopics("a 1-5 0h", "default 0-0 0h")

	declare(all[1], 2*config.MiB, true)
	declare(all[2], 2*config.MiB, true)
	leader.awaitPage("/api/status", `retention is paused for topic \S+a`)
	declare(leader, 2*config.MiB, true)
	leader.awaitPage("/metrics", `logd_topics_blocks_failing 0`)
}
