package mirror

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/largetest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func (s *site) produceLarge(topic string, size int) {
	largetest.Write(s.t, s.cluster.Kafka(), &kgo.Record{Topic: topic, Value: largetest.Value(size)})
}

// The dead letter is larger than any record that a client can write, and travels with its done.
func TestAMirrorCopiesTheLargestRecordAndItsDeadLetter(t *testing.T) {
	_, a, b := twoSites(t)
	a.produce("in", 1)
	a.produceLarge("in", largetest.MaxValue)
	a.produce("in", 1)
	giveUpNext(t, a.queue())
	giveUpNext(t, a.queue())
	largetest.SetLimit(t, a.cluster.Kafka(), "in", 1000) // the copy gets this setting before its records

	require.Empty(t, mirrorOnce(a, b).Problems)
	require.NoError(t, checkEqual(a, b, "in", "in.dead"))
	source := must(a.describe(&nodev1.DescribeRequest{Patterns: []string{"in"}}))
	require.Len(t, source.GetTopics(), 2)
	for _, topic := range source.GetTopics() {
		require.Greater(t, int(topic.GetLargestPart()), largetest.MaxValue)
		require.Equal(t, topic.GetLargestPart(), b.copyOf(topic.GetName()).GetLargestPart())
	}
}

func TestATargetChecksALargeRecordAgainstItsReserve(t *testing.T) {
	t.Parallel()
	a := newSite(t)
	b := newSite(t, func(n *config.Node) { n.Log.Reserve = 16 * config.MiB })
	a.produce("files", 1)
	a.produceLarge("files", 2<<20)
	m := newMirror(a, b)
	s := &session{Mirror: m, task: &task{isCatchUp: true}}
	err := s.follow(t.Context())
	require.ErrorIs(t, err, errReplan, "it has made the link")
	err = s.follow(testutil.Context(t, testTimeout))
	require.ErrorContains(t, err, `offset 1 of topic "files"`)
	require.ErrorContains(t, err, "raise log.reserve")
}

func TestARecordAboveTheTargetsReserveStopsOnlyItsTopic(t *testing.T) {
	t.Parallel()
	a := newSite(t)
	b := newSite(t, func(n *config.Node) { n.Log.Reserve = 16 * config.MiB })
	a.produce("files", 1)
	a.produceLarge("files", 2<<20)
	a.produce("files", 1)
	a.produce("plain", 1)
	m := newMirror(a, b)
	stop, _ := background(t, m.Follow)
	awaitEqual(a, b, "plain")
	problem := awaitState(t, m, "files", Refused).Problem
	require.Regexp(t, `"files": the target refuses the \d+ bytes at offset 1: raise log.reserve`, problem)
	require.Equal(t, problem, topicOf(must(newMirror(a, b).Status(t.Context(), "")), "files").Problem, "a command knows it too")
	a.produce("plain", 1)
	awaitEqual(a, b, "plain")

	must(a.Topic("files").Erase(t.Context(), 1))
	awaitEqual(a, b, "files")
	awaitState(t, m, "files", Copying)
	require.NoError(t, stop())
}

func TestTheInboxCountsBytes(t *testing.T) {
	for size, want := range map[int]int{256 << 10: readAheadMessages, 3 << 20: 2, readAheadBytes + 1: 1} {
		testutil.Bubble(t, func(t *testing.T) {
			message := &nodev1.ReadResponse{Batches: []*nodev1.MirrorBatch{{Records: make([]byte, size)}}}
			in := newInbox()
			stop := testutil.Start(t.Context(), func(ctx context.Context) error {
				return in.fill(ctx, func() (*nodev1.ReadResponse, error) { return message, nil })
			})
			for range 3 {
				synctest.Wait()
				require.Len(t, in.messages, want)
				in.release(<-in.messages)
			}
			require.ErrorIs(t, stop(), context.Canceled)
		})
	}
}
