// Package coordinator decides on the members, generations and assignments of Kafka's groups, while its node leads. DESIGN.md has the invariants.
//
// A group is named as its cursors are. A refusal is a *kafkaerr.Error. After any other error the call may have taken
// effect, and the caller can repeat it, here or at the next leader.
package coordinator

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
)

// Node is what the coordinator needs of one run of Raft.
type Node interface {
	// Leading returns the term in which this node leads and does not drain, or 0. The catalog then has the entries of all
	// earlier terms. The channel is closed when the result may have changed.
	Leading() (term uint64, changed <-chan struct{})
	// Catalog and Confirm are those of lead.Node.
	Catalog() *catalog.Catalog
	Confirm(ctx context.Context, term uint64) error
	// Change commits c if this node still leads in the term. After an error the entry may have been applied, or a later
	// leader may apply it. It waits for as long as the entry could still be applied in this term.
	Change(term uint64, c entry.GroupChange) (machine.Verdict, error)
}

// Coordinator serves the calls of groups' members. It outlives a run of Raft.
type Coordinator struct {
	unavailable func() error
	logger      hclog.Logger
	lines       loglimit.Limiter[struct{}]
	metrics     metrics
	requests    budget
	tenure      atomic.Pointer[tenure] // nil while this node does not lead
}

// New returns a Coordinator. unavailable returns the error that makes a caller repeat its call at the leader. reg may be nil.
func New(unavailable func() error, logger hclog.Logger, reg prometheus.Registerer) *Coordinator {
	return &Coordinator{unavailable: unavailable, logger: logger, metrics: newMetrics(reg)}
}

// Run coordinates the groups whenever n leads, until ctx ends.
func (c *Coordinator) Run(ctx context.Context, n Node) {
	for ctx.Err() == nil {
		if term, _ := n.Leading(); term != 0 {
			c.lead(ctx, n, term)
		} else {
			awaitOtherTerm(ctx, n, 0)
		}
	}
}

func awaitOtherTerm(ctx context.Context, n Node, term uint64) {
	for ctx.Err() == nil {
		current, changed := n.Leading()
		if current != term {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// tenure is one uninterrupted time of leadership. The next one inherits nothing but the replicated state.
type tenure struct {
	*Coordinator
	node    Node
	term    uint64
	confirm func() error
	ended   <-chan struct{}
	invited atomic.Int64 // the ids that all groups have handed out and still await
	running sync.WaitGroup

	mu      sync.Mutex
	runners map[string]*runner // of the groups with members, invitations or calls; nil after the end
}

func (c *Coordinator) lead(ctx context.Context, n Node, term uint64) {
	ctx, cancel := context.WithCancel(ctx)
	t := &tenure{
		Coordinator: c, node: n, term: term, confirm: func() error { return n.Confirm(ctx, term) },
		ended: ctx.Done(), runners: map[string]*runner{},
	}
	c.tenure.Store(t)
	// Start the sessions now, since a group whose members are all dead gets no call.
	for g := range n.Catalog().Consumers.GroupsFrom("") {
		if len(g.Members) > 0 {
			t.submit(g.Name)
		}
	}
	awaitOtherTerm(ctx, n, term)

	c.tenure.Store(nil)
	t.mu.Lock()
	runners := t.runners
	t.runners = nil
	t.mu.Unlock()
	cancel()
	// After a failed handover, the next tenure has the same term. It must load the entries that are in flight now.
	t.running.Wait()
	for _, r := range runners {
		r.stopTimer()
	}
	c.metrics.resetGauges()
}

// result is the outcome of a call.
type result[T any] struct {
	value T
	err   error
}

// waiter takes the first outcome of a call. It has capacity 1, since the caller may have left.
type waiter[T any] chan result[T]

func (w waiter[T]) send(value T, err error) {
	select {
	case w <- result[T]{value, err}:
	default:
	}
}

func (w waiter[T]) fail(err error) { w.send(*new(T), err) }

// ask runs serve on the group's runner, and waits until serve or a later step responds. If serve returns a refusal, it
// must have changed nothing that is stored. size counts the bytes that it may add to an entry.
func ask[T any](ctx context.Context, c *Coordinator, name string, size int, serve func(*group, waiter[T]) error) (none T, _ error) {
	t := c.tenure.Load()
	if t == nil {
		return none, c.unavailable()
	}
	w := make(waiter[T], 1)
	queued := &call{size: size, fail: w.fail, serve: func(g *group) {
		// A proxy cancels an abandoned join, and then removes its member. If the join came second, that member would stay.
		if ctx.Err() != nil {
			return
		}
		if err := serve(g, w); err != nil {
			refuse(g, w, err)
		}
	}}
	t.submit(name, queued)
	select {
	case r := <-w:
		return r.value, r.err
	case <-t.ended:
		return none, c.unavailable()
	case <-ctx.Done():
		t.withdraw(name, queued)
		return none, context.Cause(ctx)
	}
}
