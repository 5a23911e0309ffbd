package packer

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

var lastPass = time.Unix(1_800_000_000, 0)

// compactedTopic returns a topic with 100 records. Its last pass has reached offset 60, and has left 1,000 bytes.
func compactedTopic() *catalog.Topic {
	t := new(catalog.Topic)
	t.ID = 7
	t.Next = 100
	t.Config.Keys = record.KeysNewest
	t.Keys.Through, t.Keys.Clean, t.Keys.Horizon = 60, 60, 10
	t.Keys.PassedAt = lastPass.UnixNano()
	t.Keys.Size = 1000
	return t
}

func TestWhenAPassIsDue(t *testing.T) {
	type (
		topic = *catalog.Topic
		signs = *passSigns
	)
	none, ordinary := passCauses{}, passCauses{isOrdinary: true}
	for _, c := range []struct {
		name   string
		change func(topic, signs)
		want   passCauses
	}{
		{"new records alone", func(topic, signs) {}, none},
		{"the size has doubled", func(_ topic, s signs) { s.storedBytes = 2000 }, ordinary},
		{"a disk is short", func(_ topic, s signs) { s.isDiskShort = true }, ordinary},
		{"the last pass has skipped a run", func(_ topic, s signs) { s.isStuck = true }, ordinary},
		{"tombstone_age has passed", func(x topic, _ signs) { x.Config.TombstoneAge = time.Minute }, ordinary},
		{"a day has passed", func(x topic, s signs) { x.Config.TombstoneAge, s.now = 99*time.Hour, lastPass.Add(24*time.Hour) }, ordinary},
		{"a quarter above retain_size", func(x topic, _ signs) { x.Config.RetainSize = 4000 }, none},
		{"more than that", func(x topic, _ signs) { x.Config.RetainSize = 3999 }, ordinary},
		{"the floor waits for a tombstone", func(x topic, _ signs) {
			x.Keys.PinsSince, x.Keys.TombstoneEnd, x.Pins.To = 1, 90, 70
		}, ordinary},

		{"a clean topic", func(x topic, s signs) { x.Next, s.isDiskShort = 60, true }, none},
		{"history without a new tombstone", func(x topic, s signs) {
			x.Config.Keys, x.Keys.TombstoneEnd, s.isDiskShort = record.KeysHistory, 60, true
		}, none},
		{"history with one", func(x topic, s signs) {
			x.Config.Keys, x.Keys.TombstoneEnd, s.isDiskShort = record.KeysHistory, 61, true
		}, ordinary},
		{"a copy that has its source's clean offset", func(x topic, _ signs) { x.Next, x.Keys.PassedAt = 60, 0 }, ordinary},
		{"such a copy of history with a tombstone", func(x topic, _ signs) {
			x.Config.Keys, x.Keys.TombstoneEnd, x.Keys.PassedAt = record.KeysHistory, 60, 0
		}, ordinary},
		{"the lowest horizon is within reach", func(x topic, s signs) {
			x.Config.Keys, x.Keys.MinHorizon, s.isDiskShort = record.KeysHistory, 100, true
		}, ordinary},
		{"it is beyond the end", func(x topic, s signs) {
			x.Config.Keys, x.Keys.MinHorizon, s.isDiskShort = record.KeysHistory, 101, true
		}, none},

		{"an eighth of the lag has passed", func(x topic, s signs) { x.Config.CompactionLag, s.isDiskShort = 8*time.Minute, true }, ordinary},
		{"less than that", func(x topic, s signs) { x.Config.CompactionLag, s.isDiskShort = 9*time.Minute, true }, none},
		{"a purge does not wait for that", func(x topic, s signs) { x.Config.CompactionLag, s.isAwaited = time.Hour, true }, passCauses{isForced: true}},

		{"tombstones have expired", func(x topic, s signs) { x.Keys.Aging, s.hasAged = 60, true }, passCauses{isAged: true}},
		{"only the last record is left of them", func(x topic, s signs) {
			x.Next, x.Keys.Aging, x.Keys.AwaitsRecord, s.hasAged, s.horizonLimit = 60, 60, true, true, 59
		}, none},
		{"another record has followed it", func(x topic, s signs) {
			x.Keys.Aging, x.Keys.AwaitsRecord, s.hasAged = 60, true, true
		}, passCauses{isAged: true}},

		{"the last pass lies an hour ahead", func(_ topic, s signs) { s.now = lastPass.Add(-time.Hour) }, none},
		{"it lies further ahead", func(_ topic, s signs) { s.now = lastPass.Add(-time.Hour - 1) }, passCauses{isAhead: true}},
	} {
		x := compactedTopic()
		s := passSigns{now: lastPass.Add(time.Minute), horizonLimit: math.MaxUint64, storedBytes: 1999, countedBytes: func() uint64 { return 5000 }}
		c.change(x, &s)
		require.Equal(t, c.want, causesOfPass(x, s), c.name)
	}
}

func TestHowFarAPassReaches(t *testing.T) {
	type (
		topic  = *catalog.Topic
		bounds = *passBounds
	)
	type reach struct {
		through, horizon record.Offset
		keepsLast        bool
		progress         uint64
	}
	ordinary, forced, aged := passCauses{isOrdinary: true}, passCauses{isForced: true}, passCauses{isAged: true}
	withLag := func(through, horizon record.Offset) func(topic, bounds) {
		return func(x topic, b bounds) {
			x.Config.CompactionLag, b.lagThrough, b.lagHorizon = time.Hour, through, horizon
		}
	}
	for _, c := range []struct {
		name   string
		causes passCauses
		change func(topic, bounds)
		want   *reach // nil: no pass
	}{
		{"to the end of the packs", ordinary, func(topic, bounds) {}, &reach{through: 90, horizon: 10}},
		{"to an open transaction", ordinary, func(_ topic, b bounds) { b.readEnd = 70 }, &reach{through: 70, horizon: 10}},
		{"to an erasure, while the voters disagree", forced, func(x topic, b bounds) { x.Keys.Due, b.isOutdated = 65, true }, &reach{through: 65, horizon: 10}},
		{"as far as an unfinished pass", ordinary, func(x topic, _ bounds) { x.Keys.Through = 95 }, &reach{through: 95, horizon: 10}},
		{"nothing new is packed", forced, func(_ topic, b bounds) { b.packedEnd = 60 }, nil},
		{"but a copy needs its first pass", ordinary, func(x topic, b bounds) { x.Keys.PassedAt, b.packedEnd = 0, 60 }, &reach{through: 60, horizon: 10}},
		{"and a time in the future must go", passCauses{isAhead: true}, func(_ topic, b bounds) { b.packedEnd = 60 }, &reach{through: 60, horizon: 10}},
		{"never below the clean offset", aged, func(_ topic, b bounds) { b.packedEnd = 59 }, nil},

		{"to the active segment", ordinary, func(_ topic, b bounds) { b.hasActive, b.activeFrom = true, 70 }, &reach{through: 70, horizon: 10}},
		{"an erasure goes into it", forced, func(x topic, b bounds) { x.Keys.Due, b.hasActive = 80, true }, &reach{through: 80, horizon: 10}},
		{"it keeps no older tombstone", aged, func(_ topic, b bounds) { b.hasActive = true }, &reach{through: 60, horizon: 50, progress: 3}},

		{"to the first young record", ordinary, withLag(80, 80), &reach{through: 80, horizon: 10}},
		{"also for a purge", forced, withLag(80, 80), &reach{through: 80, horizon: 10}},
		{"a shorter lag has gone further", forced, func(x topic, b bounds) { withLag(80, 80)(x, b); x.Keys.Through = 81 }, nil},

		{"expired tombstones go", aged, func(topic, bounds) {}, &reach{through: 90, horizon: 50, progress: 3}},
		{"also if nothing new is packed", aged, func(_ topic, b bounds) { b.packedEnd = 60 }, &reach{through: 60, horizon: 50, progress: 3}},
		{"a newer tombstone stays", aged, func(x topic, _ bounds) { x.Keys.TombstoneEnd = 51 }, &reach{through: 90, horizon: 50}},
		{"the last record stays", aged, func(_ topic, b bounds) { b.horizonLimit = 49 }, &reach{through: 90, horizon: 49, keepsLast: true, progress: 3}},
		{"they are as old as the lag", aged, withLag(60, 50), &reach{through: 60, horizon: 50, progress: 3}},
		{"one is younger", aged, withLag(60, 49), nil},
		{"then an ordinary pass keeps them", passCauses{isAged: true, isOrdinary: true}, withLag(80, 49), &reach{through: 80, horizon: 10}},
	} {
		x := compactedTopic()
		x.Keys.Aging, x.Keys.TombstoneEnd = 50, 50
		x.Keys.PinsSince, x.Keys.Nulls.Since = 4, 5
		b := passBounds{packedEnd: 90, readEnd: 100, horizonLimit: math.MaxUint64, progress: 3}
		c.change(x, &b)
		got, ok := reachOfPass(x, c.causes, b)
		require.Equal(t, c.want != nil, ok, c.name)
		if ok {
			require.Equal(t, passTopic{
				id: 7, mode: record.KeysNewest, coversPins: true, nullsSince: 5, lag: x.Config.CompactionLag,
				through: c.want.through, horizon: c.want.horizon, keepsLast: c.want.keepsLast, progress: c.want.progress,
			}, got, c.name)
		}
	}
}
