package dispatch_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

var (
	billing = record.Consumer{Topic: "orders", Name: "billing"}
	mail    = record.Consumer{Topic: "orders", Name: "mail", Queue: true}
	alice   = dispatch.Caller{Principal: "alice", Creator: 1}

	errDeposed = errors.New("deposed")
	errFull    = errors.New("disk full")
)

// leader is a Dispatcher over a real log, machine and catalog, with a Raft that commits at once.
type leader struct {
	t      *testing.T
	ctx    context.Context
	d      *dispatch.Dispatcher
	topics *catalog.Catalog
	log    *commitlog.Log

	mu                     sync.Mutex
	m                      *machine.Machine
	term                   uint64
	failMarks, failLetters error
}

// withLeader runs test in virtual time, with a leader that has the empty topic "orders".
func withLeader(t *testing.T, test func(t *testing.T, l *leader)) {
	inFormat(t, entry.NewestFormat, test)
}

var limits = entry.Limits{Max: 9, PerMinute: 9, Cursors: 999, Queues: 9, Share: entry.Counts{Topics: 9, Cursors: 999, Queues: 9}, Jobs: 2_000_000}

func inFormat(t *testing.T, format int, test func(t *testing.T, l *leader)) {
	testutil.Bubble(t, func(t *testing.T) {
		log, err := commitlog.Open(commitlog.Options{FS: memfs.New(), Dir: "log", SegmentBytes: 1 << 20})
		require.NoError(t, err)
		defer log.Close()
		l := &leader{t: t, ctx: t.Context(), log: log, topics: catalog.New(log), m: machine.New()}
		l.d = dispatch.New(l, l.topics)
		defer l.d.Lead(0)
		l.term = 1
		l.apply(entry.SetFormat(format, limits))
		l.elect()
		l.changeTopic(entry.Create, "orders")
		test(t, l)
	})
}

// elect begins a new term, over a machine that is restored from a checkpoint. The dispatcher does not lead before a migration.
func (l *leader) elect() {
	l.d.Lead(0)
	l.mu.Lock()
	defer l.mu.Unlock()
	m, err := machine.Decode(l.m.Encode())
	require.NoError(l.t, err)
	require.Equal(l.t, l.m.Summary(), m.Summary())
	l.m = m
	l.topics.Load(m)
	l.term++
	if m.Format() >= entry.Format5 {
		l.d.Lead(l.term)
	}
}

func (l *leader) apply(data []byte) machine.Result {
	l.mu.Lock()
	defer l.mu.Unlock()
	result, index := machine.Result{Touched: map[record.Consumer]struct{}{}}, l.m.Applied+1
	require.NoError(l.t, l.log.Append([]commitlog.Entry{{Index: index, Term: l.term, Data: data}}))
	_, err := l.m.Apply(index, l.term, false, data, &result)
	require.NoError(l.t, err)
	u := catalog.Update{Accepted: result.Accepted, IDs: result.TouchedTopics}
	if c, err := entry.DecodeControl(data); err == nil {
		u.Add(c)
	}
	l.topics.Stage(l.m, u)
	require.NoError(l.t, l.log.Publish(result.Accepted))
	l.topics.Wake()
	l.topics.Consumers.Show(l.m, result.Touched)
	return result
}

// fail makes Raft refuse marks and dead letters with those errors.
func (l *leader) fail(marks, letters error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failMarks, l.failLetters = marks, letters
}

func (l *leader) propose(failure *error, apply func() []machine.Verdict) (dispatch.Proposal, error) {
	l.mu.Lock()
	err := *failure
	l.mu.Unlock()
	if err != nil {
		return nil, err
	}
	verdicts := apply()
	return func(context.Context) ([]machine.Verdict, error) { return verdicts, nil }, nil
}

func (*leader) ReadIndex(context.Context) (record.Position, error) { return 0, nil }

func (*leader) WithSettledAges(_ context.Context, f func() error) error { return f() }

func (*leader) Refusal() error { return errDeposed }

func (l *leader) Change(_ context.Context, c entry.ConsumerChange) (machine.Verdict, error) {
	if err := c.Check(); err != nil {
		return 0, err
	}
	c.Time = time.Now().UnixNano()
	return l.apply(entry.ChangeConsumer(c)).Change, nil
}

func (l *leader) Mark(marks ...record.Mark) (dispatch.Proposal, error) {
	return l.propose(&l.failMarks, func() []machine.Verdict {
		return l.apply(entry.AppendMarks(entry.BeginData(nil, 1), marks...)).Outcomes[0].Marks
	})
}

func (l *leader) Append(p record.Part) (dispatch.Proposal, error) {
	return l.propose(&l.failLetters, func() []machine.Verdict { return []machine.Verdict{l.appendPart(p)} })
}

func (l *leader) appendPart(p record.Part) machine.Verdict {
	b := entry.Batch{Count: p.Count, Parts: []record.Part{p}, Timestamp: time.Now().UnixNano()}
	return l.apply(entry.AppendParts(entry.BeginData(nil, 1), &b)).Outcomes[0].Parts[0].Verdict
}

func (l *leader) changeTopic(op entry.Op, name string) machine.Verdict {
	return l.apply(entry.ChangeTopic(entry.TopicChange{Op: op, Name: name})).Change
}

// keyed returns a record with that key.
func keyed(key string) []byte {
	return protowire.AppendString(protowire.AppendTag(nil, 5, protowire.BytesType), key)
}

// write appends records to "orders" in one batch.
func (l *leader) write(records ...[]byte) {
	p := record.Part{Topic: "orders", Count: uint32(len(records))}
	for _, rec := range records {
		p.Records = record.AppendToBatch(p.Records, rec)
	}
	require.Equal(l.t, machine.Accepted, l.appendPart(p))
}

// fill appends n records without a key.
func (l *leader) fill(n int) { l.write(slices.Repeat([][]byte{keyed("")}, n)...) }

func (l *leader) state(name record.Consumer) *machine.Consumer {
	r, err := l.topics.Consumers.Find(name)
	require.NoError(l.t, err)
	return r.Consumer
}

func (l *leader) change(name record.Consumer, c dispatch.Change) error {
	_, err := l.d.Change(l.ctx, alice, name, c)
	return err
}

// requireRefused requires that err is a refusal with that verdict.
func (l *leader) requireRefused(want machine.Verdict, err error) {
	l.t.Helper()
	var e *dispatch.RefusedError
	require.ErrorAs(l.t, err, &e)
	require.Equal(l.t, want.String(), e.Verdict.String())
}

// start runs f until it blocks or returns.
func start[T any](f func() T) <-chan T {
	c := make(chan T, 1)
	go func() { c <- f() }()
	synctest.Wait()
	return c
}

// advance advances virtual time, and waits until everything that is due has happened.
func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}
