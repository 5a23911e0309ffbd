package dispatch_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

const keyModelPartitions = 5

// keyModel is a by_key queue without partitions: a list of the unfinished jobs, in the order of their appends.
type keyModel struct {
	mu   sync.Mutex
	jobs []*keyModelJob
	next [keyModelPartitions]record.Offset
}

type keyModelJob struct {
	key       string
	partition int
	offset    record.Offset
	hasOrder  bool   // false for a scheduled, urgent or redriven job
	receipt   string // "": it is not leased
	isDelayed bool
}

// add appends a job to a random partition.
func (m *keyModel) add(l wholeLeader, rng *rand.Rand, keys int, due record.Millis) {
	j := &keyModelJob{key: strconv.Itoa(rng.IntN(keys)), partition: rng.IntN(keyModelPartitions), hasOrder: due == 0}
	m.mu.Lock()
	j.offset = m.next[j.partition]
	m.next[j.partition]++
	m.jobs = append(m.jobs, j)
	m.mu.Unlock()
	l.addKeyedJob(j.partition, j.key, due)
}

// find returns the job of a delivery, or nil if that is finished.
func (m *keyModel) find(d *dispatch.Delivery) *keyModelJob {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, j := range m.jobs {
		if mailIn(j.partition) == d.Receipt.Consumer && j.offset == d.Receipt.Offset {
			return j
		}
	}
	return nil
}

// mayRun reports whether no earlier job of its key has to run first.
func (m *keyModel) mayRun(j *keyModelJob) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	earlier := m.jobs[:slices.Index(m.jobs, j)]
	return !j.hasOrder || !slices.ContainsFunc(earlier, func(other *keyModelJob) bool { return other.hasOrder && other.key == j.key })
}

func (m *keyModel) finish(j *keyModelJob) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.jobs = slices.DeleteFunc(m.jobs, func(other *keyModelJob) bool { return other == j })
}

func (m *keyModel) dropOrder(j *keyModelJob) {
	m.mu.Lock()
	defer m.mu.Unlock()
	j.hasOrder = false
}

func (m *keyModel) unfinished() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.jobs)
}

func (m *keyModel) noteLeases(t *testing.T, got []dispatch.Delivery) {
	for i := range got {
		j := m.find(&got[i])
		require.NotNil(t, j, "%v is finished", got[i].Receipt)
		require.True(t, m.mayRun(j) && j.receipt == "" && !j.isDelayed, "%+v must not run", *j)
		j.receipt = got[i].Receipt.Token()
	}
}

// Q13: the queue leases exactly the jobs that the model permits.
func TestSharedKeysFollowTheModel(t *testing.T) {
	t.Parallel()
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withSharedKeys(t, keyModelPartitions, func(t *testing.T, l wholeLeader) {
				l.setAll(record.SetsLease, record.QueueConfig{Lease: 10 * time.Minute})
				rng := rand.New(rand.NewPCG(seed, 0))
				m := new(keyModel)
				keys := 1 + rng.IntN(12)
				for range 250 {
					m.step(t, l, rng, keys)
				}
			})
		})
	}
}

func (m *keyModel) step(t *testing.T, l wholeLeader, rng *rand.Rand, keys int) {
	leased := slices.DeleteFunc(slices.Clone(m.jobs), func(j *keyModelJob) bool { return j.receipt == "" })
	receive := func() int {
		got, _, err := l.d.ReceiveAny(l.ctx, alice, mail, dispatch.ReceiveRequest{Max: 1 + rng.IntN(4)})
		require.NoError(t, err)
		m.noteLeases(t, got)
		return len(got)
	}
	switch n := rng.IntN(100); {
	case n < 15:
		for range 1 + rng.IntN(6) {
			m.add(l, rng, keys, 0)
		}
	case n < 30:
		receive()
	case n < 45:
		for count := 1; count > 0; {
			count = receive()
		}
		for _, j := range m.jobs {
			require.Equal(t, m.mayRun(j) && !j.isDelayed, j.receipt != "", "%+v", *j)
		}
	case n < 48:
		l.elect()
	case n < 52:
		advance(2 * time.Second)
		for _, j := range m.jobs {
			j.isDelayed = false
		}
	case n < 53:
		advance(time.Hour)
		for _, j := range m.jobs {
			j.isDelayed = false
			j.receipt = ""
		}
		for count := 1; count > 0; { // a late receipt would still count until a receiver has looked
			count = receive()
		}
		advance(2 * time.Second) // the backoff of the expired leases
	case n < 57 && len(m.jobs) > 0:
		j := m.jobs[rng.IntN(len(m.jobs))]
		_, err := l.d.Cancel(l.ctx, mailIn(j.partition), []record.Offset{j.offset})
		require.NoError(t, err)
		m.finish(j)
	case len(leased) > 0:
		m.endLease(t, l, rng, leased[rng.IntN(len(leased))])
	}
}

func (m *keyModel) endLease(t *testing.T, l wholeLeader, rng *rand.Rand, j *keyModelJob) {
	a := dispatch.Ack{Receipts: []string{j.receipt}}
	j.receipt = ""
	switch rng.IntN(8) {
	case 0:
		a.Action = dispatch.GiveUp
		m.finish(j)
	case 1, 2, 3:
		a.Action = []dispatch.Action{dispatch.Retry, dispatch.Release}[rng.IntN(2)]
		a.Delay = time.Duration(rng.IntN(2)) * time.Second
		j.isDelayed = a.Delay > 0
	default:
		m.finish(j)
		f := dispatch.Finish{Queue: mail, IsBare: true, Receipts: a.Receipts, Next: rng.IntN(3)}
		l.d.Finish(l.ctx, alice.Principal, &f)
		require.NoError(t, f.Err)
		m.noteLeases(t, f.Deliveries)
		return
	}
	verdicts, _, err := l.d.AckAny(l.ctx, mail, a)
	require.NoError(t, err)
	require.Equal(t, []machine.Verdict{machine.Accepted}, verdicts)
}

// heldRaft keeps proposals in flight until the test commits them.
type heldRaft struct {
	*leader

	queueMu  sync.Mutex
	inFlight []*heldProposal
	isDown   bool
}

type heldProposal struct {
	apply    func() []machine.Verdict
	verdicts []machine.Verdict // nil: the outcome is unknown
	ended    chan struct{}
}

func (s *heldRaft) Mark(marks ...record.Mark) (dispatch.Proposal, error) {
	marks = slices.Clone(marks)
	return s.enqueue(func() []machine.Verdict {
		applied, _ := s.leader.Mark(marks...)
		verdicts, _ := applied(s.ctx)
		return verdicts
	})
}

func (s *heldRaft) Append(p record.Part) (dispatch.Proposal, error) {
	return s.enqueue(func() []machine.Verdict { return []machine.Verdict{s.appendPart(p)} })
}

func (s *heldRaft) enqueue(apply func() []machine.Verdict) (dispatch.Proposal, error) {
	s.queueMu.Lock()
	defer s.queueMu.Unlock()
	if s.isDown {
		return nil, errDeposed
	}
	p := &heldProposal{apply: apply, ended: make(chan struct{})}
	s.inFlight = append(s.inFlight, p)
	return func(ctx context.Context) ([]machine.Verdict, error) {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-p.ended:
		}
		if p.verdicts == nil {
			return nil, errDeposed
		}
		return p.verdicts, nil
	}, nil
}

// takeOldest removes up to n proposals, and sets whether further ones are refused.
func (s *heldRaft) takeOldest(n int, isDown bool) []*heldProposal {
	s.queueMu.Lock()
	defer s.queueMu.Unlock()
	s.isDown = isDown
	oldest := s.inFlight[:min(n, len(s.inFlight))]
	s.inFlight = s.inFlight[len(oldest):]
	return oldest
}

// commit applies up to n proposals, and returns their number.
func (s *heldRaft) commit(n int) int {
	oldest := s.takeOldest(n, false)
	for _, p := range oldest {
		p.verdicts = p.apply()
		s.requireOneLeasePerKey()
		close(p.ended)
	}
	return len(oldest)
}

// depose ends the term. Up to n proposals are committed, but no caller learns its outcome.
func (s *heldRaft) depose(n int) {
	s.d.Lead(0)
	for i, p := range s.takeOldest(1<<30, true) {
		if i < n {
			p.apply()
		}
		close(p.ended)
	}
	advance(time.Microsecond)
}

func (s *heldRaft) requireOneLeasePerKey() {
	isLeased := make(map[uint64]bool)
	for partition := range keyModelPartitions {
		for _, j := range slices.Collect(s.state(mailIn(partition)).Jobs.Rows(jobs.Leased, 0)) {
			require.False(s.t, isLeased[j.Key], "the key of %d/%d has two leases", partition, j.Offset)
			isLeased[j.Key] = true
		}
	}
}

// keyWorker runs jobs until its context ends, and fails in every way that a worker can.
type keyWorker struct {
	l           wholeLeader
	m           *keyModel
	rng         *rand.Rand
	queue       record.Consumer
	isBare      bool
	checksOrder bool
}

// repeat makes a call until it succeeds, as a proxy would.
func (*keyWorker) repeat(ctx context.Context, call func() error) {
	for ctx.Err() == nil && call() != nil {
		<-time.After(time.Millisecond)
	}
}

func (w *keyWorker) run(ctx context.Context) {
	receive := w.l.d.Receive
	if w.isBare {
		receive = w.l.d.ReceiveAny
	}
	for ctx.Err() == nil {
		var got []dispatch.Delivery
		w.repeat(ctx, func() (err error) {
			got, _, err = receive(ctx, alice, w.queue, dispatch.ReceiveRequest{Max: 1 + w.rng.IntN(3), Wait: dispatch.MaxWait})
			return err
		})
		for len(got) > 0 {
			got = slices.Concat(got[1:], w.work(ctx, &got[0]))
		}
	}
}

// work returns the jobs that its ack has leased.
func (w *keyWorker) work(ctx context.Context, d *dispatch.Delivery) (next []dispatch.Delivery) {
	j := w.m.find(d)
	if !assert.NotNil(w.l.t, j, "%v is finished", d.Receipt) {
		return nil
	}
	assert.True(w.l.t, !w.checksOrder || w.m.mayRun(j), "%d/%d has overtaken a job of its key", j.partition, j.offset)
	<-time.After(time.Duration(w.rng.IntN(4)) * time.Millisecond)
	a := dispatch.Ack{Receipts: []string{d.Receipt.Token()}, Delay: time.Duration(w.rng.IntN(2)) * 5 * time.Millisecond}
	ack := func() error {
		_, _, err := w.l.d.AckAny(ctx, mail, a)
		return err
	}
	switch n := w.rng.IntN(100); {
	case n < 2: // the lease expires
	case n < 25:
		a.Action = []dispatch.Action{dispatch.Retry, dispatch.Release}[n%2]
		w.repeat(ctx, ack)
	case n < 30:
		w.m.dropOrder(j)
		a.Action = dispatch.GiveUp
		w.repeat(ctx, ack)
		w.repeat(ctx, func() error {
			_, err := w.l.d.Redrive(ctx, mailIn(j.partition), []record.Offset{j.offset})
			return err
		})
	default:
		w.m.finish(j)
		w.repeat(ctx, func() error {
			f := dispatch.Finish{Queue: w.queue, IsBare: w.isBare, Receipts: a.Receipts, Next: w.rng.IntN(2)}
			w.l.d.Finish(ctx, alice.Principal, &f)
			next = f.Deliveries
			return f.Err
		})
	}
	return next
}

// Q13: the same holds for concurrent workers whose marks are in flight, and all jobs finish.
func TestSharedKeysWithMarksInFlight(t *testing.T) {
	t.Parallel()
	for seed := range uint64(6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withSharedKeys(t, keyModelPartitions, func(t *testing.T, l wholeLeader) { runKeyWorkers(t, l, seed) })
		})
	}
}

func runKeyWorkers(t *testing.T, l wholeLeader, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0))
	config := record.QueueConfig{MaxOpen: uint32(1 + rng.IntN(12)), MaxBlocked: uint32(1 + rng.IntN(30))}
	l.setAll(record.SetsMaxOpen|record.SetsMaxBlocked, config)
	raft := &heldRaft{leader: l.leader}
	l.d.Lead(0)
	l.d = dispatch.New(raft, l.topics)
	l.elect()

	ctx, cancel := context.WithCancel(l.ctx)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer raft.depose(0)
	defer cancel()
	m := new(keyModel)
	namesPartitions := seed%3 == 2
	for i := range keyModelPartitions + 2 {
		w := &keyWorker{l: l, m: m, rng: rand.New(rand.NewPCG(seed, uint64(i+1))), queue: mail, isBare: true, checksOrder: !namesPartitions}
		if namesPartitions && i < keyModelPartitions {
			w.queue = mailIn(i)
			w.isBare = false
		}
		workers.Go(func() { w.run(ctx) })
	}

	keys := 1 + rng.IntN(10)
	began := time.Now()
	for added, idleSteps := 0, 0; added < 100 || m.unfinished() > 0; {
		require.Less(t, time.Since(began), time.Hour, "%d jobs wait for ever", m.unfinished())
		for added < 100 && rng.IntN(3) == 0 {
			urgent, later := record.Priority(1).Stored(), record.DueAt(time.Now().Add(20*time.Millisecond))
			m.add(l, rng, keys, []record.Millis{urgent, later, 0, 0, 0, 0, 0, 0}[rng.IntN(8)])
			added++
		}
		if rng.IntN(150) == 0 && idleSteps == 0 {
			raft.depose(rng.IntN(3))
			l.elect()
		}
		idleSteps++
		if raft.commit(1+rng.IntN(3)) > 0 {
			idleSteps = 0
		}
		advance(time.Millisecond << min(idleSteps/2, 10))
	}
}
