package replica_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

// oldCluster has three nodes with data of an old format. Each acts as an older release until it is upgraded.
type oldCluster struct {
	*cluster
	format   int
	written  written
	users    histories   // of the topic "users", from format 3 on
	upgraded sync.Map    // the ids of the nodes that run this release
	isMute   atomic.Bool // no node reports its release
	adjust   func(*replica.Config)
}

// withOldCluster runs test in virtual time, for each old format.
func withOldCluster(t *testing.T, test func(*testing.T, *oldCluster)) {
	for _, format := range []int{entry.FormatLog, entry.FormatTopics, entry.FormatTables, entry.FormatExtended, entry.Format5} {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				o := &oldCluster{format: format, written: written{record.DefaultTopic: numbered(0, 10)}}
				o.cluster = newCluster(t, o.configure)
				o.bootSettled(3)
				if format >= entry.FormatTopics {
					o.written.write(o.cluster, 3, "orders", record.DefaultTopic)
				}
				if format >= entry.FormatTables {
					c := compactedCluster{sized(o.cluster)}
					c.create("users", record.TopicConfig{Keys: record.KeysNewest})
					c.write("ann", "ann=", "bob=", "-bob")
					o.users = histories{"ann": {1}, "bob": nil}
					if format == entry.Format5 {
						o.users["ann"] = nil // its null value is a tombstone
					}
				}
				o.awaitEqual()
				require.NoError(t, o.leader().r.Checkpoint()) // one node restores an old checkpoint, and two replay the log
				test(t, o)
			})
		})
	}
}

func (o *oldCluster) configure(cfg *replica.Config) {
	self := cfg.ID
	if _, isNew := o.upgraded.Load(self); !isNew {
		cfg.FirstFormat = o.format
	}
	cfg.FormatOf = func(_ context.Context, id string) (uint32, error) {
		if o.isMute.Load() || o.reach(self, id) == nil {
			return 0, errors.New("connection refused")
		}
		if _, isNew := o.upgraded.Load(id); !isNew {
			return replica.OldestFormat, nil
		}
		return replica.Format, nil
	}
	if o.adjust != nil {
		o.adjust(cfg)
	}
}

// upgrade stops the nodes, and then starts them with this release.
func (o *oldCluster) upgrade(nodes ...*node) {
	for _, n := range nodes {
		require.NoError(o.t, n.stop())
		o.upgraded.Store(n.id, true)
	}
	for _, n := range nodes {
		n.start()
	}
}

// requireMigrated checks that all running nodes serve the old records, and new ones.
func (o *oldCluster) requireMigrated() {
	o.t.Helper()
	for _, n := range o.up() {
		n.await("ready", func(v replica.View) bool { return v.Ready })
		require.GreaterOrEqual(o.t, n.r.Topics().Format(), replica.OldestFormat, "%s is ready before the switch", n.id)
		require.Empty(o.t, n.r.View().Migration)
	}
	require.True(o.t, o.produce([16]byte{1}, 0, numbered(0, 10)...).Duplicate, "a batch from before the switch is resent")
	o.written.write(o.cluster, 1, "orders", record.DefaultTopic)
	o.awaitEqual()
	for topic := range o.written {
		o.written.requireOn(o.cluster, topic, 0)
	}
	o.users.requireOn(o.cluster, "users")
}

// requireNotServing checks that n has changed nothing, and serves neither reads nor writes.
func (o *oldCluster) requireNotServing(n *node, why string) {
	o.t.Helper()
	v := n.r.View()
	require.False(o.t, v.Ready || v.IsLeader)
	require.Regexp(o.t, why, v.Migration)
	_, err := n.r.Topics().Find(record.DefaultTopic)
	require.ErrorIs(o.t, err, catalog.ErrRestoring)

	last := n.r.Stats().LastIndex
	_, err = n.r.Submit(forTopic("orders", "x"))
	require.Error(o.t, err)
	ctx, cancel := context.WithTimeout(o.t.Context(), time.Millisecond)
	defer cancel()
	require.Error(o.t, n.r.CreateTopic(ctx, "new", record.TopicConfig{}, 0))
	require.Error(o.t, n.r.AddNonvoter(ctx, nodeID(4)))
	require.Equal(o.t, last, n.r.Stats().LastIndex)
	for _, member := range o.up() {
		require.Equal(o.t, o.format, member.r.Topics().Format(), member.id)
	}
}

// I38.
func TestTheFirstLeaderSwitchesWhileAMemberIsDown(t *testing.T) {
	t.Parallel()
	withOldCluster(t, func(t *testing.T, o *oldCluster) {
		down := o.followers()[0]
		require.NoError(t, down.stop())
		o.upgrade(o.up()...)
		o.requireMigrated()
		o.upgrade(down)
		o.requireMigrated()
	})
}

// I38.
func TestANewNodeAmongOlderMembersChangesNothing(t *testing.T) {
	t.Parallel()
	withOldCluster(t, func(t *testing.T, o *oldCluster) {
		older := o.leader()
		newer := o.followers()
		for _, n := range newer {
			o.upgrade(n)
			time.Sleep(10 * time.Second)
			o.requireNotServing(n, older.id+".*stop all nodes.*v0.6.0")

			term := n.r.View().Term
			require.NoError(t, o.leader().r.Transfer(t.Context(), n.id))
			time.Sleep(10 * time.Second)
			require.Greater(t, o.leader().r.View().Term, term+1, "the new node has led, and has yielded")
			o.requireNotServing(n, older.id)
		}
		o.produce([16]byte{2}, 0, "mixed") // the new nodes still count for the majority
		o.written[record.DefaultTopic] = append(o.written[record.DefaultTopic], "mixed")
		o.upgrade(older)
		o.requireMigrated()
	})
}

func TestANewNodeServesOnceAnOlderLeaderHasSwitched(t *testing.T) {
	t.Parallel()
	withOldCluster(t, func(t *testing.T, o *oldCluster) {
		o.upgrade(o.followers()[0])
		time.Sleep(10 * time.Second)
		require.NoError(t, o.leader().r.SwitchTo(replica.OldestFormat))
		o.awaitEqual()
		o.requireMigrated()
	})
}

// I38.
func TestAMigrationThatChangesRulesWaitsForAnOperator(t *testing.T) {
	t.Parallel()
	withOldCluster(t, func(t *testing.T, o *oldCluster) {
		o.adjust = func(cfg *replica.Config) {
			cfg.PolicyChanges = func() []string { return strings.Fields("A B C D E F G") }
		}
		o.upgrade(o.up()...)
		time.Sleep(10 * time.Second)
		leader := o.node(o.up()[0].r.View().LeaderID)
		effects, err := leader.r.CheckUpgrade(t.Context())
		require.NoError(t, err)
		require.Len(t, effects, 7)
		require.ErrorAs(t, o.others(leader)[0].r.Upgrade(t.Context()), new(*replica.NotLeaderError))
		for _, n := range o.up() {
			o.requireNotServing(n, "nothing was changed. A. B. .* 2 more. To confirm the switch, run logd operator upgrade")
		}

		require.NoError(t, o.others(leader)[0].stop())
		require.NoError(t, leader.r.Upgrade(t.Context()))
		o.requireMigrated()
	})
}

func TestSilentMembersAreNotTakenForUpgraded(t *testing.T) {
	t.Parallel()
	withOldCluster(t, func(t *testing.T, o *oldCluster) {
		o.isMute.Store(true)
		n := o.followers()[0]
		o.upgrade(n)
		time.Sleep(10 * time.Second)
		require.NoError(t, o.leader().r.Transfer(t.Context(), n.id))
		time.Sleep(10 * time.Second)
		require.NotEqual(t, n.id, o.leader().id)
		o.requireNotServing(n, "needs a majority .* no response from")

		o.isMute.Store(false)
		o.upgrade(o.others(n)...)
		o.requireMigrated()
	})
}

// All disks fail at the nth change after the start, and lose what was not synced. n rises until the switch is done first.
func TestTheSwitchSurvivesAPowerLossAtEveryWrite(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	for n, hasFailed := int64(1), true; hasFailed && !t.Failed(); n++ {
		hasFailed = false
		withOldCluster(t, func(t *testing.T, o *oldCluster) {
			var changes atomic.Int64
			var isArmed atomic.Bool
			o.adjust = func(cfg *replica.Config) {
				isLate := func(faultfs.Op) bool { return isArmed.Load() && changes.Add(1) >= n }
				isChange := faultfs.Is(faultfs.Create, faultfs.Write, faultfs.Sync, faultfs.SyncDir, faultfs.Rename, faultfs.Remove)
				cfg.FS = faultfs.Wrap(cfg.FS, faultfs.When(faultfs.All(isChange, isLate), faultfs.Fail(errors.New("no power"))))
			}
			nodes := o.up()
			o.upgrade(nodes...)
			isArmed.Store(true)
			isServing := func() bool { return !slices.ContainsFunc(nodes, func(n *node) bool { return !n.r.View().Ready }) }
			o.eventually(func() bool { return changes.Load() >= n || isServing() }, "failed or switched")
			hasFailed = hasFailed || changes.Load() >= n
			for _, member := range nodes {
				member.losePower(uint64(n))
			}
			o.adjust = nil
			o.upgrade(nodes...)
			o.requireMigrated()
		})
	}
}

func TestACheckThatOutlastsItsTermSwitchesNothing(t *testing.T) {
	t.Parallel()
	withOldCluster(t, func(t *testing.T, o *oldCluster) {
		var log testutil.Log
		responds := make(chan struct{})
		o.adjust = func(cfg *replica.Config) {
			cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
			cfg.FormatOf = func(context.Context, string) (uint32, error) {
				<-responds
				return replica.Format, nil
			}
		}
		o.upgrade(o.up()...)
		time.Sleep(10 * time.Second)
		first := o.node(o.up()[0].r.View().LeaderID)
		second := o.others(first)[0]
		o.eventually(func() bool { return second.r.TakeOver(first.r) }, "another node leads")
		o.eventually(func() bool { return first.r.TakeOver(second.r) }, "the first node leads again")
		time.Sleep(time.Second)
		close(responds)
		o.requireMigrated()
		require.Len(t, log.With("has switched its format"), 1)
	})
}
