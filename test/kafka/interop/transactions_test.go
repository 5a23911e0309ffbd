package interop_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/test/kafka/interop/line"
)

// do gives a transactional producer some steps, and waits until it has confirmed them.
func (d *driver) do(steps ...string) {
	d.t.Helper()
	done := len(d.lines())
	for _, step := range steps {
		_, err := fmt.Fprintln(d.input, step)
		require.NoError(d.t, err, d.name)
	}
	d.awaitLines(done + len(steps))
}

// offsetSteps returns the step that adds an offset, if c can do that.
func (c client) offsetSteps(offset int) []string {
	if c.hasOnlyMembersOffsets {
		return nil
	}
	return []string{fmt.Sprint("offset ", offset)}
}

// requireCommitted requires that HTTP lists exactly these values, and returns their records.
func (w *world) requireCommitted(t *testing.T, want ...string) []line.Record {
	t.Helper()
	records := w.list(t, len(want))
	var got []string
	for _, r := range records {
		got = append(got, string(r.Value))
	}
	require.Equal(t, want, got)
	return records
}

func (w *world) requireOffset(t *testing.T, c client, want int) {
	t.Helper()
	if !c.hasOnlyMembersOffsets {
		require.Equal(t, want, w.nextOffset(t, "/cursors/"+topic(t)), "the committed offset")
	}
}

func (w *world) openTransactions(t *testing.T) string {
	t.Helper()
	return run(t, "", filepath.Join(*bin, "logd"), "transaction", "list", "-address", w.Proxy[0].Addr)
}

// checkTransactions commits and aborts, and leaves a transaction open that the next instance must abort through another proxy.
func (w *world) checkTransactions(t *testing.T, c client) {
	w.createTopic(t, 1)
	first := c.start(t, "transact", w.sidecars[0])
	first.do("begin", "send aborted", "abort", "begin", "send a")
	first.do(append(c.offsetSteps(1), "commit", "begin", "send aborted")...)
	first.do(append(c.offsetSteps(2), "abort", "begin", "send abandoned")...)
	w.requireCommitted(t, "a")
	first.kill()

	second := c.start(t, "transact", w.sidecars[1])
	second.do("begin", "send b", "commit", "begin", "send aborted", "abort")
	second.finish()
	records := w.requireCommitted(t, "a", "b")
	w.requireOffset(t, c, 1)
	c.requireReads(t, w.sidecars[0], records)
}

// checkProducerGoesOn ends three transactions as their timeout would. The producer aborts each, and commits the next.
func (w *world) checkProducerGoesOn(t *testing.T, c client) {
	w.createTopic(t, 1)
	producer := c.start(t, "transact", w.sidecars[0])
	var want []string
	for i, steps := range []struct{ before, after []string }{
		{[]string{"begin", "send expired"}, []string{"fail late", "abort"}},
		{[]string{"begin", "send expired"}, []string{"abort"}},
		{[]string{"begin", "offset 0"}, []string{"fail late", "abort"}}, // this send must first enrol its partition
	} {
		producer.do(steps.before...)
		run(t, "", filepath.Join(*bin, "logd"), "transaction", "abort", "-yes", "-address", w.Proxy[0].Addr, topic(t))
		producer.do(steps.after...)
		want = append(want, fmt.Sprint(i))
		producer.do("begin", "send "+want[i], "commit")
	}
	producer.finish()
	w.requireCommitted(t, want...)
}

// T4: the tap withholds a call, and breaks the connection. The client repeats the call, and goes on. The first request arrives
// within the next transaction.
func (w *world) checkLateRequests(t *testing.T, c client) {
	w.createTopic(t, 1)
	producer := c.start(t, "transact", w.tap.address)
	release := w.tap.withhold(kmsg.AddPartitionsToTxn, topic(t))
	producer.do("begin", "send first", "commit")
	require.NoError(t, release())
	require.NotContains(t, w.openTransactions(t), topic(t), "a late request has opened a transaction")
	if c.neverRepeatsEndTxn {
		w.requireCommitted(t, "first")
		return
	}

	producer.do("begin", "send a")
	release = w.tap.withhold(kmsg.EndTxn, topic(t))
	producer.do("commit", "begin", "send aborted")
	require.NoError(t, release())

	release = w.tap.withhold(kmsg.EndTxn, topic(t))
	producer.do("abort", "begin", "send b")
	require.NoError(t, release())
	producer.do("send c", "commit")
	producer.finish()
	w.requireCommitted(t, "first", "a", "b", "c")
}

// checkTransactionSurvives kills the leader within a transaction, and again just before its commit.
func (w *world) checkTransactionSurvives(t *testing.T, c client) {
	w.up(t)
	w.createTopic(t, 1)
	producer := c.start(t, "transact", w.sidecars[0])
	producer.do("begin", "send a")
	require.NoError(t, w.leader(t).Kill())
	producer.do(append([]string{"send b"}, c.offsetSteps(1)...)...)
	w.up(t)
	require.NoError(t, w.leader(t).Kill())
	producer.do("commit")
	producer.finish()
	w.requireCommitted(t, "a", "b")
	w.requireOffset(t, c, 1)
}
