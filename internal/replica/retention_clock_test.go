package replica_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestALeaderWithAWrongClockExpiresNothingEarly(t *testing.T) {
	t.Parallel()
	retain := replica.Retain{Age: 90 * time.Second}
	withRetention(t, 1, retain, nil, func(s *retentionSim) {
		for range 100 {
			s.put([16]byte{1})
		}
		l := s.leader()
		s.setSkew(l.id, 48*time.Hour)
		time.Sleep(40 * time.Second)
		require.Equal(s.t, l, s.leader())
		require.Zero(s.t, l.retainedFrom())
		s.putAs(l, [16]byte{2})
		s.setSkew(l.id, 0)
		for range 10 {
			s.put([16]byte{1})
		}
		time.Sleep(30 * time.Second)
		require.Zero(s.t, s.leader().retainedFrom())
		time.Sleep(65 * time.Second)
		s.awaitEqual()
		require.Equal(s.t, s.leader().r.Log().Visible(), s.leader().retainedFrom())
		// A follower whose clock is wrong changes nothing.
		for _, n := range s.ordered() {
			if n != s.leader() {
				s.setSkew(n.id, -72*time.Hour)
				break
			}
		}
		s.put([16]byte{1})
		time.Sleep(95 * time.Second)
		require.Equal(s.t, s.leader().r.Log().Visible(), s.leader().retainedFrom())
	})
}

// I18: the stamps of a leader whose clock is behind would look old once the clock is right.
func TestAClockThatIsBehindShortensNoRetention(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	withRetention(t, 1, replica.Retain{Age: 10 * time.Minute}, nil, func(s *retentionSim) {
		time.Sleep(11 * time.Minute)
		l := s.leader()
		require.EqualValues(s.t, 1, l.retainedFrom())
		s.setSkew(l.id, -48*time.Hour)
		s.putAs(l, [16]byte{2})
		s.setSkew(l.id, 0)
		time.Sleep(9 * time.Minute)
		require.EqualValues(s.t, 1, l.retainedFrom())
		time.Sleep(2 * time.Minute)
		require.EqualValues(s.t, 2, l.retainedFrom())
	})
}

func TestAClockThatIsBehindShortensNoRetentionWhileAFollowerIsDown(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	withRetention(t, 1, replica.Retain{Age: 10 * time.Minute}, nil, func(s *retentionSim) {
		time.Sleep(11 * time.Minute)
		l := s.leader()
		up := s.up()
		up[(slices.Index(up, l)+1)%len(up)].losePower(1)
		time.Sleep(15 * time.Second)
		s.setSkew(l.id, -48*time.Hour)
		s.putAs(l, [16]byte{2})
		s.setSkew(l.id, 0)
		time.Sleep(9 * time.Minute)
		require.EqualValues(s.t, 1, l.retainedFrom())
	})
}

func TestOneFollowerThatIsAheadChangesNoStamp(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	withRetention(t, 1, replica.Retain{Age: 10 * time.Minute}, nil, func(s *retentionSim) {
		l := s.leader()
		up := s.up()
		s.setSkew(up[(slices.Index(up, l)+1)%len(up)].id, 48*time.Hour)
		time.Sleep(time.Minute)
		s.putAs(l, [16]byte{2})
		time.Sleep(11 * time.Minute)
		require.EqualValues(s.t, 2, l.retainedFrom())
	})
}

func TestAClockThatIsBehindRevivesNoDeletedTopic(t *testing.T) {
	t.Parallel()
	withRetention(t, 1, replica.Retain{}, nil, func(s *retentionSim) {
		l := s.leader()
		require.NoError(s.t, l.r.CreateTopic(s.t.Context(), "a", record.TopicConfig{}, 0))
		s.setSkew(l.id, -2*time.Hour)
		time.Sleep(5 * time.Second)
		require.NoError(s.t, l.r.DeleteTopic(s.t.Context(), "a", 0))
		b := forTopic("a", "x")
		b.Timestamp = l.r.Clock().Await().Stamp.UnixNano()
		require.ErrorContains(s.t, s.submitPart(b).Err, "deleted")
	})
}
