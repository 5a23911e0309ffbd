package e2e_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/test/harness"
)

// traffic is a set of naive producers and a naive tail that run while a test breaks things.
type traffic struct {
	*harness.Load
	unpaced  atomic.Uint64 // the number of the last record that is sent at full speed
	w        *world
	ended    chan struct{} // closed when the producers have stopped
	tailErr  chan error    // one value: why the tail ended
	tailNext atomic.Uint64 // the offset after the last one the tail has read
}

// more waits until n more records have been acknowledged.
func (tr *traffic) more(n uint64) {
	tr.w.t.Helper()
	want := tr.Acked() + n
	tr.unpaced.Store(tr.Produced() + n + 300)
	tr.w.until(fmt.Sprintf("%d acknowledgements", want), func() error {
		if got := tr.Acked(); got < want {
			return errors.Join(fmt.Errorf("%d acknowledged, %d failed", got, tr.Failed()), tr.Err())
		}
		return nil
	})
}

// pace leaves the CPU to other tests while this one waits for something other than records. The producers keep their
// full speed for a while after a call of more(), since a fault usually follows.
func (tr *traffic) pace() {
	if tr.Produced() > tr.unpaced.Load() {
		const interval = 200 * time.Millisecond
		time.Sleep(time.Until(time.Now().Truncate(interval).Add(interval)))
	}
}

// finish stops the producers and requires that nothing went wrong: no error, no lost or duplicated record, no
// gap, and all nodes equal.
func (tr *traffic) finish() {
	tr.w.t.Helper()
	tr.halt()
	require.NoError(tr.w.t, tr.Err())
	require.Zero(tr.w.t, tr.Failed())
	for i, topic := range tr.Topics {
		v := tr.checkTopic(topic)
		require.EqualValues(tr.w.t, len(tr.OffsetsIn(topic)), v.InLog, "records in topic %q", topic)
		if i == 0 {
			tr.awaitTail(v.InLog)
		}
	}
}

// halt stops the producers and waits for the calls under way.
func (tr *traffic) halt() {
	tr.Stop()
	<-tr.ended
}

// check reads the complete log of every running node. It requires that every acknowledged record is at its offset,
// that no record appears twice, and that all nodes have the same log.
func (tr *traffic) check() harness.Verdict {
	tr.w.t.Helper()
	return tr.checkTopic("")
}

func (tr *traffic) checkTopic(topic string) harness.Verdict {
	t, w := tr.w.t, tr.w
	t.Helper()
	acked := tr.OffsetsIn(topic)
	next := w.topicNextOffset("client", topic)
	verdict, err := w.CheckNodes(w.ctx, w.RunningNodes(), topic, next, acked)
	require.NoError(t, err)
	require.Zero(t, verdict.Lost, "the nodes lost acknowledged records")
	require.Zero(t, verdict.Duplicates, "the nodes have records twice")
	return verdict
}

// awaitTail waits until the tail has read the offsets [0, next) on its original stream.
func (tr *traffic) awaitTail(next uint64) {
	tr.w.t.Helper()
	awaitCount(tr.w, "the tail", tr.tailNext.Load, next, tr.tailErr)
}

// awaitCount waits until count() >= want. It fails the test if the channel yields an error first. The name appears in
// failure messages.
func awaitCount[N int64 | uint64](w *world, name string, count func() N, want N, failed <-chan error) {
	w.t.Helper()
	w.until(name, func() error {
		select {
		case err := <-failed:
			return harness.Permanent(fmt.Errorf("%s ended: %w", name, err))
		default:
		}
		if got := count(); got < want {
			return fmt.Errorf("%d of %d", got, want)
		}
		return nil
	})
}
