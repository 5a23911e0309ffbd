package replica_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/replica"
)

// A leader whose clock is wrong expires no records. With the check off it expires all of them.
func testSkewedLeader(t *testing.T, off ...replica.Switch) (lowest uint64) {
	retain := replica.Retain{Age: 90 * time.Second}
	retention(t, 1, retain, nil, off, func(s *retaining) {
		for range 100 {
			s.put([16]byte{1})
		}
		l := s.leader()
		s.skewed(l.id, 48*time.Hour)
		time.Sleep(40 * time.Second)
		require.Equal(s.t, l, s.leader())
		lowest = l.r.Log().Lowest()
		if len(off) > 0 {
			return
		}
		// A record stamped by the wrong clock is kept as long as its neighbours, and then expires.
		s.putAs(l, [16]byte{2})
		s.skewed(l.id, 0)
		for range 10 {
			s.put([16]byte{1})
		}
		time.Sleep(30 * time.Second)
		require.Zero(s.t, s.leader().r.Log().Lowest())
		time.Sleep(65 * time.Second)
		s.equal()
		require.Equal(s.t, s.leader().r.Log().Visible(), s.leader().r.Log().Lowest(), "nothing is pinned")
		// A follower whose clock is wrong changes nothing.
		for _, n := range s.ordered() {
			if n != s.leader() {
				s.skewed(n.id, -72*time.Hour)
				break
			}
		}
		s.put([16]byte{1})
		time.Sleep(95 * time.Second)
		require.Equal(s.t, s.leader().r.Log().Visible(), s.leader().r.Log().Lowest())
	})
	return lowest
}

func TestRetentionPausesWhenTheClockIsWrong(t *testing.T) {
	require.Zero(t, testSkewedLeader(t))
}

func TestWithoutTheClockCheckEverythingGoes(t *testing.T) {
	require.Equal(t, uint64(101), testSkewedLeader(t, replica.Trusting))
}

// I18: the stamps of a leader whose clock is behind would look old once the clock is right.
func TestAClockThatIsBehindShortensNoRetention(t *testing.T) {
	retention(t, 1, replica.Retain{Age: 10 * time.Minute}, nil, nil, func(s *retaining) {
		time.Sleep(11 * time.Minute)
		l := s.leader()
		require.EqualValues(s.t, 1, l.r.Log().Lowest())
		s.skewed(l.id, -48*time.Hour)
		s.putAs(l, [16]byte{2})
		s.skewed(l.id, 0)
		time.Sleep(9 * time.Minute)
		require.EqualValues(s.t, 1, l.r.Log().Lowest())
		time.Sleep(2 * time.Minute)
		require.EqualValues(s.t, 2, l.r.Log().Lowest())
	})
}

func TestAClockThatIsBehindShortensNoRetentionWhileAFollowerIsDown(t *testing.T) {
	retention(t, 1, replica.Retain{Age: 10 * time.Minute}, nil, nil, func(s *retaining) {
		time.Sleep(11 * time.Minute)
		l := s.leader()
		up := s.up()
		up[(slices.Index(up, l)+1)%len(up)].lose(1)
		time.Sleep(15 * time.Second)
		s.skewed(l.id, -48*time.Hour)
		s.putAs(l, [16]byte{2})
		s.skewed(l.id, 0)
		time.Sleep(9 * time.Minute)
		require.EqualValues(s.t, 1, l.r.Log().Lowest())
	})
}

func TestOneFollowerThatIsAheadChangesNoStamp(t *testing.T) {
	retention(t, 1, replica.Retain{Age: 10 * time.Minute}, nil, nil, func(s *retaining) {
		l := s.leader()
		up := s.up()
		s.skewed(up[(slices.Index(up, l)+1)%len(up)].id, 48*time.Hour)
		time.Sleep(time.Minute)
		s.putAs(l, [16]byte{2})
		time.Sleep(11 * time.Minute)
		require.EqualValues(s.t, 2, l.r.Log().Lowest())
	})
}

func TestAClockThatIsBehindRevivesNoDeletedTopic(t *testing.T) {
	retention(t, 1, replica.Retain{}, nil, nil, func(s *retaining) {
		l := s.leader()
		require.NoError(s.t, l.r.CreateTopic(s.t.Context(), "a", 0, 0))
		s.skewed(l.id, -2*time.Hour)
		time.Sleep(5 * time.Second)
		require.NoError(s.t, l.r.DeleteTopic(s.t.Context(), "a", 0))
		b := forTopic("a", "x")
		b.Timestamp = s.clock(l.id).UnixNano()
		require.ErrorContains(s.t, s.part(b).Err, "deleted")
	})
}
