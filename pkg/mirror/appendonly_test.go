package mirror

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func TestAnOpenStreamCopiesNoUnprotectedRecordIntoAnAppendOnlyCopy(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("audit", 1)
	a.setAppendOnly("audit", true)
	mirrorOnce(a, b)
	for _, isSetAgain := range []bool{true, false} {
		m := &stepper{from: a, Mirror: newMirror(a, b)}
		require.NoError(t, m.survey())
		a.produce("audit", 1)
		require.NoError(t, m.session.write(ctx, must(m.stream.Recv()), inbox{}))
		a.setAppendOnly("audit", false)
		a.produce("audit", 1)
		a.setAppendOnly("audit", isSetAgain)
		require.ErrorIs(t, m.session.write(ctx, must(m.stream.Recv()), inbox{}), errReplan)

		late := must(m.session.openStream(ctx)) // it never sees the surveyed state
		require.ErrorIs(t, m.session.write(ctx, must(late.Recv()), inbox{}), errReplan)
		m.crash()
		mirrorOnce(a, b)
		require.NoError(t, checkEqual(a, b, "audit"))
		require.Equal(t, isSetAgain, must(topiclist.Find(ctx, logv1.NewTopicsClient(b.Conn()), "audit")).GetAppendOnly())
	}
}

func TestACopyCannotBecomeAppendOnlyByItself(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("audit", 1)
	mirrorOnce(a, b)
	_, err := logv1.NewTopicsClient(b.Conn()).SetTopic(ctx, &logv1.SetTopicRequest{Topic: "audit", AppendOnly: new(true)})
	require.ErrorContains(t, err, "mirror")
	require.False(t, must(topiclist.Find(ctx, logv1.NewTopicsClient(b.Conn()), "audit")).GetAppendOnly())
}

func (s *site) setAppendOnly(topic string, isSet bool) {
	s.t.Helper()
	_, err := logv1.NewTopicsClient(s.Conn()).SetTopic(s.t.Context(), &logv1.SetTopicRequest{Topic: topic, AppendOnly: &isSet})
	require.NoError(s.t, err)
}

func TestACopyIsAppendOnlyFromTheSourcesOffset(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("audit", 2)
	a.setAppendOnly("audit", true)
	a.produce("audit", 1)
	mirrorOnce(a, b)
	require.EqualValues(t, 2, b.copyOf("audit").GetAppendOnlyFrom())

	// No survey sees the topic without its property.
	a.setAppendOnly("audit", false)
	a.produce("audit", 1)
	a.setAppendOnly("audit", true)
	mirrorOnce(a, b)
	require.EqualValues(t, 4, b.copyOf("audit").GetAppendOnlyFrom())
	require.NoError(t, checkEqual(a, b, "audit"), "the target keeps writers and salts")

	forcePromote(a, b)
	_, err := logv1.NewTopicsClient(b.Conn()).DeleteTopic(ctx, &logv1.DeleteTopicRequest{Topic: "audit"})
	require.ErrorContains(t, err, "append-only")
}

// A digest of a promoted copy must know when a legal hold began, or it would excuse a trim under that hold.
func TestACopyKnowsWhenItsAgeWasRaised(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("audit", 1)
	must(a.Topic("audit").SetRetention(ctx, time.Hour))
	for range 6 { // more than a partition remembers
		age := time.Duration(must(a.Topic("audit").Describe(ctx)).GetRetainSeconds()) * time.Second
		raises := must(a.Topic("audit").SetRetention(ctx, 2*age)).GetAgeRaises()
		require.NotEmpty(t, raises)
		require.Empty(t, mirrorOnce(a, b).Problems)
		require.Equal(t, fmt.Sprint(raises), fmt.Sprint(must(b.Topic("audit").Describe(ctx)).GetAgeRaises()))
	}
}
