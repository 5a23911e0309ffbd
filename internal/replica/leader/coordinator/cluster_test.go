package coordinator

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/pkg/commitlog"
)

const (
	session   = 10 * time.Second
	rebalance = time.Minute
)

var (
	errElsewhere = errors.New("ask the leader")
	errDiskFull  = errors.New("the disk is full")
)

// fate is what happens to a proposal.
type fate struct {
	takes  time.Duration
	isLost bool
	isFull bool // the verdict is GroupsFull
	err    error
}

// cluster is a Node with the real state machine and catalog, in place of Raft. Its helpers use the group "g".
type cluster struct {
	*Coordinator
	t      *testing.T
	topics *catalog.Catalog

	mu                             sync.Mutex
	m                              *machine.Machine
	term                           uint64
	changed                        chan struct{}
	isCutOff                       bool
	fateOf                         func(entry.GroupChange) fate
	onApplied                      func(catalog.KafkaGroup)
	proposals, bytes, confirmCalls int
}

func inCluster(t *testing.T, test func(*testing.T, *cluster)) {
	testutil.Bubble(t, func(t *testing.T) {
		log, err := commitlog.Open(commitlog.Options{FS: memfs.New(), Dir: "log", SegmentBytes: 1 << 20})
		require.NoError(t, err)
		defer log.Close()
		c := &cluster{t: t, topics: catalog.New(log), m: machine.New(), changed: make(chan struct{})}
		c.Coordinator = New(func() error { return errElsewhere }, hclog.NewNullLogger(), nil)
		c.apply(entry.SetFormat(entry.NewestFormat, entry.Limits{Max: 2000, PerMinute: 2000, Cursors: 2000, Queues: 9, Share: entry.Counts{Topics: 9, Cursors: 9, Queues: 9}, Jobs: 9}))
		c.topics.Load(c.m)
		var running sync.WaitGroup
		running.Go(func() { c.Run(t.Context(), c) })
		t.Cleanup(running.Wait)
		c.setTerm(1)
		test(t, c)
	})
}

func (c *cluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *cluster) apply(data []byte) machine.Verdict {
	c.mu.Lock()
	defer c.mu.Unlock()
	res := machine.Result{TouchedGroups: map[string]struct{}{}}
	_, err := c.m.Apply(c.m.Applied+1, 1, false, data, &res)
	assert.NoError(c.t, err)
	c.topics.Consumers.ShowGroups(c.m, res.TouchedGroups)
	c.bytes += len(data)
	if c.onApplied != nil {
		c.onApplied(c.row())
	}
	return res.Change
}

func (c *cluster) Catalog() *catalog.Catalog { return c.topics }

func (c *cluster) Leading() (uint64, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.term, c.changed
}

func (c *cluster) Confirm(_ context.Context, term uint64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.confirmCalls++
	if c.isCutOff || term != c.term {
		return errElsewhere
	}
	return nil
}

func (c *cluster) Change(term uint64, change entry.GroupChange) (verdict machine.Verdict, _ error) {
	assert.NoError(c.t, change.Check())
	var f fate
	c.locked(func() {
		c.proposals++
		switch {
		case c.isCutOff || term != c.term:
			f = fate{isLost: true, err: errElsewhere}
		case c.fateOf != nil:
			f = c.fateOf(change)
		}
	})
	time.Sleep(f.takes)
	switch {
	case f.isFull:
		verdict = machine.GroupsFull
	case !f.isLost:
		verdict = c.apply(entry.ChangeGroup(change))
		assert.Contains(c.t, []machine.Verdict{machine.Accepted, machine.Stale, machine.GroupNotEmpty}, verdict)
	}
	if f.err != nil {
		return 0, f.err
	}
	return verdict, nil
}

// setTerm starts a term, or with 0 a time without a leader.
func (c *cluster) setTerm(term uint64) {
	c.locked(func() {
		c.term = term
		close(c.changed)
		c.changed = make(chan struct{})
	})
	synctest.Wait()
}

func (c *cluster) setFate(f fate) {
	c.locked(func() { c.fateOf = func(entry.GroupChange) fate { return f } })
}

func (c *cluster) row() catalog.KafkaGroup {
	g, _, err := c.topics.Consumers.Group("g")
	assert.NoError(c.t, err)
	return g
}

func idsOf(members []entry.Member) (ids []string) {
	for _, m := range members {
		ids = append(ids, m.ID)
	}
	return ids
}

func (c *cluster) requireStored(state entry.GroupState, ids ...string) {
	c.t.Helper()
	require.Equal(c.t, ids, idsOf(c.row().Members))
	require.Equal(c.t, state.String(), c.row().State.String())
}

func (c *cluster) generation() int32 { return int32(c.row().Generation) }

// pending is a call in another goroutine.
type pending[T any] struct {
	t    *testing.T
	done waiter[T]
}

func begin[T any](t *testing.T, f func() (T, error)) pending[T] {
	p := pending[T]{t, make(waiter[T], 1)}
	go func() { p.done.send(f()) }()
	synctest.Wait()
	return p
}

func (p pending[T]) waits() pending[T] {
	p.t.Helper()
	require.Zero(p.t, len(p.done), "the call has ended")
	return p
}

func (p pending[T]) ends(want error) T {
	p.t.Helper()
	synctest.Wait()
	require.NotZero(p.t, len(p.done), "the call still waits")
	r := <-p.done
	require.ErrorIs(p.t, r.err, want)
	return r.value
}

// again is the join of a member that has its id. Its protocol is "range" unless others are given.
func again(id string, protocols ...string) Join {
	j := Join{Member: entry.Member{ID: id, SessionTimeout: session, RebalanceTimeout: rebalance}, ProtocolType: "consumer"}
	if len(protocols) == 0 {
		protocols = []string{"range"}
	}
	for _, name := range protocols {
		j.Protocols = append(j.Protocols, entry.Protocol{Name: name, Metadata: "orders"})
	}
	return j
}

func newcomer(id string, protocols ...string) Join {
	j := again(id, protocols...)
	j.IsNew = true
	return j
}

func invitee(id string) Join {
	j := newcomer(id)
	j.CanConfirmID = true
	return j
}

// static is a new member whose instance id is the first letter of its id.
func static(id string) Join {
	j := invitee(id)
	j.InstanceID = id[:1]
	j.CanSkipAssignment = true
	return j
}

func subscribed(j Join, metadata string) Join {
	j.Protocols = []entry.Protocol{{Name: "range", Metadata: metadata}}
	return j
}

func (c *cluster) join(j Join) pending[Joined] { return c.joinGroup("g", j) }

func (c *cluster) joinGroup(name string, j Join) pending[Joined] {
	return begin(c.t, func() (Joined, error) { return c.Join(c.t.Context(), name, j) })
}

// sync assigns "for a" to the member a, if id leads.
func (c *cluster) sync(id string) pending[Synced] {
	s := Sync{Member: MemberName{ID: id}, Generation: c.generation(), Assignments: map[string]string{}}
	if row := c.row(); row.Leader == id {
		for _, m := range row.Members {
			s.Assignments[m.ID] = "for " + m.ID
		}
	}
	return c.send(s)
}

func (c *cluster) send(s Sync) pending[Synced] {
	return begin(c.t, func() (Synced, error) { return c.Sync(c.t.Context(), "g", s) })
}

func (c *cluster) beat(id string) error {
	defer synctest.Wait()
	return c.Heartbeat(c.t.Context(), "g", MemberName{ID: id}, c.generation())
}

func (c *cluster) leave(name MemberName) error {
	defer synctest.Wait()
	refusals, err := c.Leave(c.t.Context(), "g", []MemberName{name})
	require.NoError(c.t, err)
	return refusals[0]
}

// pass lets time pass, in which the given members send a heartbeat each second.
func (c *cluster) pass(d time.Duration, alive ...string) {
	for ; d > 0; d -= time.Second {
		for _, id := range alive {
			_ = c.beat(id) // the test checks the outcome
		}
		time.Sleep(min(d, time.Second))
		synctest.Wait()
	}
}

// gather takes new members into a generation that awaits its assignments. The first one leads.
func (c *cluster) gather(joins ...Join) {
	c.t.Helper()
	for _, j := range joins {
		c.join(j)
	}
	c.join(joins[0]).ends(nil)
}

// settle makes a stable group of new members.
func (c *cluster) settle(joins ...Join) {
	c.t.Helper()
	c.gather(joins...)
	for _, j := range joins {
		require.Equal(c.t, "for "+j.ID, c.sync(j.ID).ends(nil).Assignment)
	}
}
