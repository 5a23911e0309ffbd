package produce_test

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/forward/forwardtest"
	"github.com/logd-io/logd/pkg/proxy/relay"
)

// answerEnable makes node "a" answer EnableTopics with err.
func (s fixture) answerEnable(err error) {
	s.a.Set(func() { s.a.OnEnable = func(*nodev1.EnableTopicsRequest) error { return err } })
}

// loseTopics makes the cluster forget that it has enabled topics.
func (s fixture) loseTopics() {
	s.Mu.Lock()
	defer s.Mu.Unlock()
	s.Enabled = false
}

func TestEnablingIsSharedAndDelaysNoDefaultRecord(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		slow, began := make(chan error), time.Now()
		s.a.Set(func() { s.a.OnEnable = func(*nodev1.EnableTopicsRequest) error { return <-slow } })
		one, two := s.call(to("t", "v")), s.call(to("u", "v"))
		s.call(to("default", "v")).requireOffsets(0)
		require.Zero(t, time.Since(began))
		close(slow)
		one.requireOffsets(0)
		two.requireOffsets(0)
		s.Lead("b")
		s.call(to("t", "v")).requireOffsets(1)
		require.Equal(t, 1, s.a.Enables+s.b.Enables)
	})
}

func TestEnablingIsHeldThroughAFailover(t *testing.T) {
	for name, fail := range map[string]func(fixture){
		"dead":     func(s fixture) { s.a.Kill() },
		"silent":   func(s fixture) { s.a.Freeze() },
		"deposed":  func(s fixture) { s.Elect("") },
		"draining": func(s fixture) { s.answerEnable(apierr.Draining{}) },
		"unknown":  func(s fixture) { s.answerEnable(apierr.OutcomeUnknown{}) },
	} {
		withFixture(t, nil, func(t *testing.T, s fixture) {
			fail(s)
			require.Equal(t, apierr.NotSent{}, s.call(to("t", "expires")).wait(), name)
			held := s.call(to("t", "v"))
			time.Sleep(5 * time.Second)
			s.Lead("b")
			held.requireOffsets(0)
		})
	}
}

func TestTheClientLearnsWhichNodeHoldsUpEnabling(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		silent := apierr.Failed{Why: "no answer from c"}
		s.a.Set(func() {
			s.a.OnEnable = func(*nodev1.EnableTopicsRequest) error { time.Sleep(4 * time.Second); return silent }
		})
		require.Equal(t, silent, s.call(to("t", "v")).wait())
	})
}

func TestFailureToEnableTopicsFailsOnlyTheRequestsThatAskedForIt(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		s.Refuse("secret", errForbidden)
		require.Equal(t, errForbidden, s.call(to("t", "v"), to("secret", "v")).wait())
		old := apierr.Failed{Why: "node c is too old"}
		s.answerEnable(old)
		require.Equal(t, old, s.call(to("t", "v")).wait())
		require.False(t, s.Enabled)

		s.answerEnable(nil)
		s.Lead("")
		denied, allowed := s.call(to("secret", "v")), s.call(to("t", "v"))
		s.Lead("a")
		require.Equal(t, errForbidden, denied.wait())
		allowed.requireOffsets(0)
		_, failed := s.p.Hints.All()
		require.Empty(t, failed)
	})
}

func TestALeaderWithoutTopics(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		s.a.Set(func() { s.a.NoTopics = true })
		for _, c := range []*pendingCall{s.call(to("t", "no")), s.call(onlyAt(0, to("default", "no"))), s.call(to("default", "no", "no"))} {
			require.ErrorIs(t, c.wait(), relay.NoTopics("a"))
		}
		s.call(to("default", "0")).requireOffsets(0)
		s.callWithID("id", to("default", "1")).requireOffsets(1)
		_, err := s.stream(to("default", "2")).end()
		require.ErrorIs(t, err, io.EOF)

		// Even a proxy that has seen topics enabled cannot make the node append a record to a named topic.
		s.Lead("b")
		s.call(to("t", "v")).requireOffsets(0)
		s.Lead("a")
		synctest.Wait()
		forwardtest.RequireReason(t, apierr.ReasonInvalid, s.call(to("t", "no")).wait())
		require.ErrorIs(t, s.call(to("t", "no")).wait(), relay.NoTopics("a"))
		require.Equal(t, []string{"0", "1", "2"}, s.Values())
	})
}

func TestTopicsAreEnabledAgainInARebuiltCluster(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		s.call(to("t", "v")).requireOffsets(0)
		s.loseTopics()
		s.call(to("t", "v")).requireOffsets(1)
		require.Equal(t, 2, s.a.Enables)
	})
}

func TestARefusedEnablingDoesNotAnswerABatchInDoubt(t *testing.T) {
	withFixture(t, nil, func(t *testing.T, s fixture) {
		s.call(to("t", "0")).requireOffsets(0)
		s.answerEnable(errForbidden)
		s.a.Set(func() { s.a.OnAcked = func(*nodev1.AppendRequest) error { s.loseTopics(); return forwardtest.ErrCut } })
		inDoubt := s.call(to("t", "1"))
		time.Sleep(time.Second)
		s.a.Set(func() { require.Greater(t, s.a.Enables, 1) })
		s.Lead("b")
		inDoubt.requireOffsets(1)
	})
}
