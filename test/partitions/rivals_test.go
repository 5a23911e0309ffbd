package partitions

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

const (
	// shiftRecords is after how many records a reader commits and leaves, as a replica does in a rolling deployment.
	shiftRecords = 7
	// relayCursor is the cursor whose readers append exactly-once outputs.
	relayCursor = "outputs"
)

// shift reads at least shiftRecords records, and commits them.
type shift func(context.Context, *rival) error

// rivalries name the cursors of a twin's jobs, each with its two readers.
var rivalries = map[string][2]shift{
	"pollers":   {polling(0), polling(0)},
	relayCursor: {polling(3), polling(0)},
	"streams":   {streaming(false), streaming(true)},
	"mixed":     {streaming(false), polling(4)},
}

// rivalry is a cursor with two readers, which run throughout. Together they must handle each record once, in the order of the log.
type rivalry struct {
	w      *world
	tw     *twin
	cursor string

	mu      sync.Mutex
	handled []write          // guarded by mu, like the rest
	terms   map[write]uint64 // in which the call began that has last delivered each record
	last    *rival           // who has handled the last record
	failure error
	changed wait.Signal
}

// rival is one of the two readers.
type rival struct {
	*rivalry
	topics logv1.TopicsClient
}

func (w *world) startRivalry(tw *twin, cursor string) *rivalry {
	r := &rivalry{w: w, tw: tw, cursor: cursor, terms: map[write]uint64{}}
	for _, read := range rivalries[cursor] {
		reader := &rival{r, logv1.NewTopicsClient(w.client.Conn())}
		stop := testutil.Start(w.ctx, func(ctx context.Context) error {
			r.fail(reader.run(ctx, read))
			return nil
		})
		w.t.Cleanup(func() { _ = stop() })
	}
	return r
}

func (r *rivalry) fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failure = errors.Join(r.failure, err)
	r.changed.Fire()
}

// await returns once the condition holds, which it calls with mu held.
func (r *rivalry) await(ctx context.Context, holds func() bool) error {
	for {
		r.mu.Lock()
		isMet, changed := holds(), r.changed.Next()
		r.mu.Unlock()
		if isMet {
			return nil
		}
		if err := wait.For(ctx, changed); err != nil {
			return err
		}
	}
}

// run works in shifts. After each, it stays away until the other reader has taken over.
func (r *rival) run(ctx context.Context, read shift) error {
	for ctx.Err() == nil {
		err := read(ctx, r)
		if err == nil {
			err = r.await(ctx, func() bool { return r.last != r })
		}
		reason := apierr.ReasonOf(err)
		isReplaced := reason == apierr.ReasonCursorMoved || reason == apierr.ReasonAlreadyDone
		if err != nil && !isReplaced && !apierr.CanRetryIdempotent(err) {
			return err
		}
	}
	return nil
}

// term returns the term of the leader, or 0 without one. A busy machine also has elections that no step has asked for.
func (w *world) term() (term uint64) {
	for _, n := range w.cluster.Nodes() {
		if a := n.Agent(); a != nil && a.View().IsLeader {
			term = max(term, a.View().Term)
		}
	}
	return term
}

// handle notes the records of a response to a call that began in that term, and returns them. Only an election may repeat one.
func (r *rival) handle(resp *logv1.ConsumeResponse, term uint64) []write {
	writes := writesOf(resp)
	now := r.w.term()
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, got := range writes {
		then, isRepeat := r.terms[got]
		if !isRepeat {
			r.handled = append(r.handled, got)
		} else if then == now && now != 0 {
			r.failure = errors.Join(r.failure, fmt.Errorf("%v came twice in term %d", got, now))
		}
		r.terms[got] = term
		r.last = r
	}
	r.changed.Fire()
	return writes
}

func (r *rival) commit(ctx context.Context, done string) error {
	_, err := r.topics.Commit(ctx, &logv1.CommitRequest{Topic: r.tw.jobTopic(), Cursor: r.cursor, Done: done})
	return err
}

// polling calls Consume, with that max_records.
func polling(maxRecords uint32) shift {
	return func(ctx context.Context, r *rival) error {
		req := &logv1.TopicConsumeRequest{Topic: r.tw.jobTopic(), Cursor: r.cursor, WaitMs: 5000, MaxRecords: maxRecords}
		for count := 0; count < shiftRecords; {
			term := r.w.term()
			resp, err := r.topics.Consume(ctx, req)
			if err != nil {
				return err
			}
			writes := r.handle(resp, term)
			if len(writes) > int(max(maxRecords, 1)) {
				return fmt.Errorf("max_records is %d, and the response has %v", maxRecords, writes)
			}
			count += len(writes)
			if resp.GetDone() != "" {
				req.Done = resp.GetDone()
			}
			if err := r.relay(ctx, writes, req.GetDone()); err != nil {
				return err
			}
		}
		return r.commit(ctx, req.GetDone())
	}
}

// relayed returns the records that get an output. The others are finished by plain commits, which a mirror copies only later.
func relayed(writes []write) (outputs []write) {
	for _, r := range writes {
		if r.value[len(r.value)-1]%3 == 0 {
			outputs = append(outputs, r)
		}
	}
	return outputs
}

func (r *rival) relay(ctx context.Context, writes []write, done string) error {
	var records []*logv1.Record
	for _, output := range relayed(writes) {
		records = append(records, output.record())
	}
	if r.cursor != relayCursor || records == nil {
		return nil
	}
	_, err := r.w.client.ProduceDone(ctx, "", done, r.w.client.Topic(r.tw.outputTopic()).Part(records...))
	return err
}

// streaming opens a stream for each shift, and leaves what it has read ahead to its successor.
func streaming(withBatches bool) shift {
	return func(ctx context.Context, r *rival) error {
		ctx, hangUp := context.WithCancel(ctx)
		defer hangUp()
		term := r.w.term()
		stream, err := r.topics.ConsumeStream(ctx, &logv1.TopicConsumeRequest{Topic: r.tw.jobTopic(), Cursor: r.cursor, WithBatches: withBatches})
		if err != nil {
			return err
		}
		var resp *logv1.ConsumeResponse
		for count := 0; count < shiftRecords; count += len(r.handle(resp, term)) {
			resp, err = stream.Recv()
			if err != nil {
				return err
			}
		}
		if tokens := resp.GetDoneTokens(); tokens != nil {
			return r.commit(ctx, tokens[len(tokens)-1])
		}
		return r.commit(ctx, resp.GetDone())
	}
}

// checkRivalries compares what the readers have handled, and their outputs, with a stream of all partitions.
func (w *world) checkRivalries(tw *twin) {
	want := w.scanTopic(w.client.Topic(tw.jobTopic()))
	ctx, cancel := context.WithTimeout(w.ctx, patience)
	defer cancel()
	for _, r := range tw.rivalries {
		var got []write
		var failure error
		err := r.await(ctx, func() bool {
			got, failure = slices.Clone(r.handled), r.failure
			return failure != nil || len(got) >= len(want)
		})
		require.NoError(w.t, failure, "cursor %s of %s", r.cursor, tw.name)
		require.Equal(w.t, want, got, "cursor %s of %s: %v", r.cursor, tw.name, err)
	}
	require.Equal(w.t, relayed(want), w.awaitRecords(w.client.Topic(tw.outputTopic()), len(relayed(want))), "the outputs of %s", tw.name)
}

// awaitRecords returns the records of a topic, once it has at least so many.
func (w *world) awaitRecords(topic *client.Topic, count int) (got []write) {
	testutil.Eventually(w.t, patience, func() (err error) {
		got, err = scan(w.ctx, topic)
		if err == nil && len(got) < count {
			return fmt.Errorf("the topic has %d of %d records: %v", len(got), count, got)
		}
		return err
	})
	return got
}
