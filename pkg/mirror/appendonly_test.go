package mirror

import (
	"testing"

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
