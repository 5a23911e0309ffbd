package interop_test

import (
	"cmp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/test/kafka/interop/line"
)

// Each client gets its own kills, so that they hit it while it works.
func TestFailover(t *testing.T) {
	w := start(t)
	tested := clients()
	if testing.Short() {
		tested = tested[:1]
	}
	for _, c := range tested {
		t.Run(c.name+"/produce", func(t *testing.T) { w.checkProducerSurvives(t, c) })
		t.Run(c.name+"/consume", func(t *testing.T) { w.checkConsumerSurvives(t, c) })
		if !c.hasNoTransactions {
			t.Run(c.name+"/transact", func(t *testing.T) { w.checkTransactionSurvives(t, c) })
		}
	}
}

// KF2, KF3: each record is appended once and in order, whether or not the client's default is idempotence.
func (w *world) checkProducerSurvives(t *testing.T, c client) {
	const batch = 100
	w.up(t)
	w.createTopic(t, 1)
	sent := numbered(0, 20*batch, 100)
	producer := c.start(t, "produce", w.sidecars[0])
	producer.send(sent[:batch])
	w.awaitRecords(t, 1)
	leader := w.leader(t)
	for first := batch; first < len(sent); first += batch {
		producer.send(sent[first : first+batch])
		if first == len(sent)/2 {
			require.NoError(t, leader.Kill())
		}
	}
	producer.finish()
	if c.hasNoAcks {
		stored := w.list(t, len(sent))
		slices.SortFunc(stored, func(a, b line.Record) int { return cmp.Compare(a.Time, b.Time) })
		requireLines(t, lines(placed(sent, 0, 0)), lines(placed(stored, 0, 0)), "HTTP")
		return
	}
	w.requireStored(t, c, sent)
}

// KF7: the member reads each record once, commits at the new leader, and never joins again.
func (w *world) checkConsumerSurvives(t *testing.T, c client) {
	const half = 20
	w.up(t)
	w.createTopic(t, 1)
	records := numbered(0, 2*half, 100)
	w.post(t, records[:half])
	consumer := c.startConsumer(t, w.sidecars[0], len(records))
	consumer.awaitLines(half)
	joins := w.requests(t, "JoinGroup")
	require.Positive(t, joins)
	require.NoError(t, w.leader(t).Kill())
	w.post(t, records[half:])
	requireLines(t, c.view(records), consumer.finish(), c.name)
	require.Equal(t, len(records), w.nextOffset(t, "/cursors/"+topic(t)), "the commit")
	require.Equal(t, joins, w.requests(t, "JoinGroup"))
}
