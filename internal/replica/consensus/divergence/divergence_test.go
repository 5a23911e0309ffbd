package divergence

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
)

func TestRule(t *testing.T) {
	const own, x, y = 1, 2, 3
	is := func(digest uint64) response { return response{known: true, digest: digest} }
	forgotten := response{}
	for name, tc := range map[string]struct {
		voters    []string
		responses map[string]response
		want      ruling
		votes     int
	}{
		"one other agrees":                        {[]string{"me", "b", "c"}, map[string]response{"b": is(own)}, rulingInMajority, 2},
		"the others agree with each other":        {[]string{"me", "b", "c"}, map[string]response{"b": is(x), "c": is(x)}, rulingDiverged, 2},
		"one other differs, one is silent":        {[]string{"me", "b", "c"}, map[string]response{"b": is(x)}, rulingWait, 0},
		"no peer has answered":                    {[]string{"me", "b", "c"}, nil, rulingWait, 0},
		"all three differ":                        {[]string{"me", "b", "c"}, map[string]response{"b": is(x), "c": is(y)}, rulingNoMajority, 0},
		"one differs, one does not remember":      {[]string{"me", "b", "c"}, map[string]response{"b": is(x), "c": forgotten}, rulingUndecided, 0},
		"one agrees, one does not remember":       {[]string{"me", "b", "c"}, map[string]response{"b": is(own), "c": forgotten}, rulingInMajority, 2},
		"two do not remember":                     {[]string{"me", "b", "c"}, map[string]response{"b": forgotten, "c": forgotten}, rulingUndecided, 0},
		"two voters that differ":                  {[]string{"me", "b"}, map[string]response{"b": is(x)}, rulingNoMajority, 0},
		"a non-voter against two":                 {[]string{"b", "c"}, map[string]response{"b": is(x), "c": is(x)}, rulingDiverged, 2},
		"a non-voter's own state does not count":  {[]string{"b", "c", "d"}, map[string]response{"b": is(own), "c": is(x)}, rulingWait, 0},
		"non-members do not count":                {[]string{"me", "b", "c"}, map[string]response{"z": is(own)}, rulingWait, 0},
		"five voters split 2:2, one is silent":    {[]string{"me", "b", "c", "d", "e"}, map[string]response{"b": is(own), "c": is(x), "d": is(x)}, rulingWait, 0},
		"five voters split 2:2:1":                 {[]string{"me", "b", "c", "d", "e"}, map[string]response{"b": is(own), "c": is(x), "d": is(x), "e": is(y)}, rulingNoMajority, 0},
		"five voters, three against this node":    {[]string{"me", "b", "c", "d", "e"}, map[string]response{"b": is(x), "c": is(x), "d": is(x)}, rulingDiverged, 3},
		"five voters, four differ, one is silent": {[]string{"me", "b", "c", "d", "e"}, map[string]response{"b": is(7), "c": is(8), "d": is(9)}, rulingNoMajority, 0},
	} {
		t.Run(name, func(t *testing.T) {
			got, _, votes := rule("me", own, tc.voters, tc.responses)
			require.Equal(t, tc.want, got)
			require.Equal(t, tc.votes, votes)
		})
	}
}

func TestNotes(t *testing.T) {
	var s Notes
	require.False(t, s.IsDue())
	require.Equal(t, Note{}, s.Newest())
	s.hasNewEntries = true
	require.True(t, s.IsDue())
	for i := uint64(1); i <= 3*keptNotes; i++ {
		s.add(Note{i, i * 10})
		require.Equal(t, Note{i, i * 10}, s.Newest())
		for k := uint64(1); k <= i; k++ {
			digest, ok := s.Find(k)
			require.Equal(t, i-k < keptNotes, ok, "%d of %d", k, i)
			if ok {
				require.Equal(t, k*10, digest)
			}
		}
		// The first note still needs an announcement that compares it. After that no announcement is due.
		require.Equal(t, i == 1, s.IsDue(), i)
	}
	_, ok := s.Find(0)
	require.False(t, ok)
}

// Nodes of different versions do not compare their fingerprints.
func TestFingerprintsOfTwoVersionsAreNotCompared(t *testing.T) {
	var s Notes
	var seen []Comparison
	announce := func(index uint64, a *entry.Announcement) {
		seen = s.OnAnnouncement(seen, Note{index, machine.New().Fingerprint()}, a)
	}
	announce(5, &entry.Announcement{})
	require.Empty(t, seen)
	own, ok := s.Find(5)
	require.True(t, ok)
	require.True(t, machine.IsComparable(own))
	announce(6, &entry.Announcement{Index: 5, Digest: own ^ 3})
	announce(7, &entry.Announcement{Index: 5, Digest: own ^ 1<<8})
	announce(8, &entry.Announcement{Index: 4, Digest: own})
	require.Equal(t, []Comparison{
		{index: 5, announced: own ^ 3, own: own},
		{index: 5, announced: own ^ 1<<8, own: own, known: true},
		{index: 4, announced: own},
	}, seen)
}

// A doubt ends when another leader's state at a later entry matches this node's. The node's own announcements
// do not end it, nor does another node's for an earlier entry.
func TestALaterMatchWithAnotherLeaderEndsADoubt(t *testing.T) {
	const me, other = "n1.00000001", "n2.00000002"
	d := New(Config{ID: me, Logger: hclog.NewNullLogger(), Metrics: NewMetrics(nil)})
	compare := func(index uint64, by string, announced uint64, known bool) bool {
		d.Compared([]Comparison{{index: index, announced: announced, own: 7, by: by, known: known}})
		return d.IsInDoubt()
	}
	require.False(t, compare(10, other, 7, true))
	require.True(t, compare(20, other, 8, true))
	require.Len(t, d.wake, 1, "the detector wakes to ask the voters")
	require.True(t, compare(30, me, 7, true), "the node's own announcement does not end the doubt")
	require.True(t, compare(15, other, 7, true), "a match at an earlier entry does not end the doubt")
	require.True(t, compare(20, other, 7, true), "a match at the same entry does not end the doubt")
	require.True(t, compare(40, other, 8, false), "a forgotten entry does not end the doubt")
	require.Equal(t, uint64(20), d.doubt.index)
	require.True(t, compare(50, other, 9, true))
	require.Equal(t, uint64(50), d.doubt.index, "the doubt moves to the newest difference")
	d.Differs(Note{50, 7}, other, 9)
	d.Differs(Note{45, 7}, other, 9)
	require.Equal(t, map[string]response{other: {known: true, digest: 9}}, d.doubt.responses)
	require.False(t, compare(60, other, 7, true))
	var before, after dto.Metric
	require.NoError(t, d.cfg.Metrics.Differ.Write(&before))
	d.Differs(Note{70, 7}, other, 9)
	d.Differs(Note{70, 7}, other, 9)
	require.NoError(t, d.cfg.Metrics.Differ.Write(&after))
	require.Equal(t, before.GetCounter().GetValue()+1, after.GetCounter().GetValue(), "a node counts a reported difference once")
}
