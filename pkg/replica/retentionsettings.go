package replica

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// A deletion is planned first and proposed later, and its setting may change in between. This file orders the two (I36).

// maxAgeChanges bounds how many changes of settings are in flight. Concurrent changes share commits, so retention has to
// wait for only a few commits.
const maxAgeChanges = 128

var errOutdatedPlan = errors.New("the term or a setting has changed since the deletion was planned")

// Retain replaces Config.Retain, which applies while this node leads. Give every node the same limits. It does not bring
// deleted records back. It waits up to retainTimeout for a deletion that is in flight, so that none by the old limits follows.
func (r *Replica) Retain(limits Retain) {
	r.retention.set(limits) // first, so that the plans that wait for the tokens see the new limits
	ctx, cancel := context.WithTimeout(context.Background(), retainTimeout)
	defer cancel()
	err := r.retention.ageChanges.Acquire(ctx, 1)
	if err == nil {
		r.retention.ageChanges.Release(1)
	}
}

// agreedLimits returns the cluster's limits that this node may apply as leader.
func (r *Replica) agreedLimits() Retain {
	limits, _ := r.retention.get()
	if limits != (Retain{}) && r.cfg.AgreedRetain != nil {
		return r.cfg.AgreedRetain()
	}
	return limits
}

// planBasis is what all plans of one round of retention rest on.
type planBasis struct {
	term   uint64
	limits Retain // from agreedLimits
}

func (e *engine) isCurrent(b planBasis) bool {
	return e.isLeaderIn(b.term) && e.r.agreedLimits() == b.limits
}

// retainSetting holds a Retain and signals its changes.
type retainSetting struct {
	mu      sync.Mutex
	current Retain        // guarded by mu
	changed chan struct{} // closed and replaced, under mu, whenever the limits change

	// ageChanges is a FIFO semaphore with maxAgeChanges tokens. A reload, or a change of a topic or queue, takes one
	// token, and withSettledAges takes all. The first call of retainSetting.set creates it.
	ageChanges *semaphore.Weighted
	// isUnsettled is true if a change that has returned its token may still be in flight. Only a holder of tokens
	// writes it.
	isUnsettled atomic.Bool
}

func (k *retainSetting) set(to Retain) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.current = to
	if k.changed != nil {
		close(k.changed)
	} else {
		k.ageChanges = semaphore.NewWeighted(maxAgeChanges)
	}
	k.changed = make(chan struct{})
}

func (k *retainSetting) get() (Retain, <-chan struct{}) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.current, k.changed
}

// withSettledAges waits until this node's pending changes of topics and queues have finished, and then calls f. New changes
// and reloads wait until f returns. f must not lock Raft's configuration, since a swap takes that lock first.
func (e *engine) withSettledAges(ctx context.Context, f func() error) error {
	k := &e.r.retention
	if k.ageChanges.Acquire(ctx, maxAgeChanges) != nil {
		return context.Cause(ctx)
	}
	defer k.ageChanges.Release(maxAgeChanges)
	if k.isUnsettled.Load() { // commit a barrier: this entry raises no floor, and is applied after the pending change
		if _, err := e.control(ctx, entry.SetLowest(0), "await changes of retention periods"); err != nil {
			return err
		}
		k.isUnsettled.Store(false)
	}
	return f()
}

// controlAges is like e.control, for an entry that may change what a topic or queue keeps. It never runs at the same
// time as withSettledAges.
func (e *engine) controlAges(ctx context.Context, data []byte, op string) (machine.Verdict, error) {
	if e.r.retention.ageChanges.Acquire(ctx, 1) != nil {
		return 0, context.Cause(ctx)
	}
	defer e.r.retention.ageChanges.Release(1)
	return e.controlAgesWithToken(ctx, data, op)
}

// controlAgesWithToken is controlAges for a caller that holds a token.
func (e *engine) controlAgesWithToken(ctx context.Context, data []byte, op string) (machine.Verdict, error) {
	v, err := e.control(ctx, data, op)
	if err != nil {
		e.r.retention.isUnsettled.Store(true)
	}
	return v, err
}
