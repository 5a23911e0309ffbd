package replica_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// reporting makes all other nodes report the given format. While it is 0, they do not respond.
func reporting(format *atomic.Uint32) func(*replica.Config) {
	return func(cfg *replica.Config) {
		cfg.FormatOf = func(context.Context, string) (uint32, error) {
			if format.Load() == 0 {
				return 0, errors.New("connection refused")
			}
			return format.Load(), nil
		}
	}
}

// beforeTheSwitch makes a cluster begin in the format of the previous release.
func beforeTheSwitch(conf func(*replica.Config)) func(*replica.Config) {
	return func(cfg *replica.Config) {
		cfg.FirstFormat = replica.OldestFormat
		conf(cfg)
	}
}

// A member reports one number for both.
func TestTheNewestFormatIsTheProtocolNumber(t *testing.T) {
	t.Parallel()
	require.Equal(t, replica.Format, entry.NewestFormat)
}

// I29.
func TestUpgradeNeedsEveryMember(t *testing.T) {
	t.Parallel()
	var format atomic.Uint32
	withRetention(t, 1, replica.Retain{}, beforeTheSwitch(reporting(&format)), func(s *retentionSim) {
		t, r, ctx := s.t, s.leader().r, s.t.Context()
		var refusal *replica.FormatError
		require.ErrorAs(t, r.Upgrade(ctx), &refusal)
		require.Len(t, refusal.Silent, 2)

		format.Store(replica.OldestFormat - 1)
		require.Equal(t, protocol.TooOld(oldNode), r.AddNonvoter(ctx, oldNode))
		format.Store(replica.OldestFormat)
		require.NoError(t, r.CreateTopic(ctx, "a", record.TopicConfig{}, 0))
		require.NoError(t, r.AddNonvoter(ctx, nodeID(4)), "it reads the cluster's format")
		require.ErrorAs(t, r.Upgrade(ctx), &refusal)
		require.Len(t, refusal.Old, 3)
		_, err := r.CheckUpgrade(ctx)
		require.Equal(t, refusal, err)

		format.Store(replica.Format)
		_, err = r.CheckUpgrade(ctx)
		require.NoError(t, err)
		r.SetTopicLimits(replica.TopicLimits{Max: 7, Queues: 10})
		time.Sleep(3 * time.Second)
		require.EqualValues(t, 7, r.Topics().Limits().Max)
		require.Equal(t, replica.OldestFormat, r.Topics().Format(), "neither a check nor a new limit switches")

		require.NoError(t, r.Upgrade(ctx))
		require.NoError(t, s.submitPart(forTopic("a", "x")).Err)
		s.requireRange("a", 0, 1)
		for _, n := range s.up() {
			require.Equal(t, replica.Format, n.r.Topics().Format())
			require.Equal(t, entry.Counts{Topics: 7, Cursors: 120_000, Queues: 8}, n.r.Topics().Limits().Share)
		}
		format.Store(replica.OldestFormat)
		require.Equal(t, cannotJoin, r.AddNonvoter(ctx, oldNode))
		require.NoError(t, r.Upgrade(ctx), "a repeated call asks nobody")
		format.Store(0)
		require.NoError(t, r.AddNonvoter(ctx, "silent.0000000b"))
	})
}

// I29.
func TestAJoinSeesAnUpgradeInFlight(t *testing.T) {
	t.Parallel()
	withPausableLeaderIn(t, replica.OldestFormat, func(t *testing.T, o *pausableLeader) {
		upgraded := o.begin(func() error { return o.Upgrade(t.Context()) })
		err := o.finish(func() error { return o.AddNonvoter(t.Context(), oldNode) })
		require.NoError(t, <-upgraded)
		require.Equal(t, cannotJoin, err)
	})
}

func TestANewClusterNeverBeginsInAnOldFormat(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		var format atomic.Uint32
		c := newCluster(t, reporting(&format))
		ids := []string{nodeID(1), nodeID(2), nodeID(3)}
		for _, id := range ids {
			c.add(id).start()
		}
		first := c.node(ids[0]).r
		format.Store(replica.OldestFormat - 1)
		require.Equal(t, protocol.TooOld(ids[1]), first.Bootstrap(t.Context(), testCluster, ids))
		require.False(t, first.HasState())

		format.Store(0) // the other founders are silent
		c.bootstrap(ids)
		require.Equal(t, replica.Format, c.leader().r.Topics().Format())
	})
}

func TestAFounderOfThePreviousReleaseLowersTheFirstFormat(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		var format atomic.Uint32
		format.Store(replica.OldestFormat)
		require.Equal(t, replica.OldestFormat, boot(t, 3, reporting(&format)).leader().r.Topics().Format())
	})
}

func TestUpgradeWorksOnLowDisks(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		d := bootDisksIn(t, replica.OldestFormat)
		defer d.close()
		for _, n := range d.up() {
			d.setFree(n, diskReserve/3)
		}
		time.Sleep(5 * time.Second) // a leader may hand over before it knows that all disks are low
		for _, n := range d.up() {
			require.NoError(t, n.r.SpendLastRecords())
		}
		d.requireRefused(d.up()...)
		require.NoError(t, d.leader().r.Upgrade(t.Context()))
		for _, n := range d.up() {
			d.eventually(func() bool { return n.r.Topics().Format() == replica.Format }, "%s has switched", n.id)
		}
	})
}

// cannotJoin is the refusal of oldNode by a cluster in the newest format.
var cannotJoin = apierr.Invalid{Field: "id", Why: fmt.Sprintf(
	"this cluster uses format %d, and the version of %s cannot read it: upgrade that node to let it join", replica.Format, oldNode)}
