package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/testutil/suite"
)

// isMember reports whether a node is in the newest committed configuration.
func (w *world) isMember(id string) bool {
	voters, others := w.members()
	return slices.Contains(voters, id) || slices.Contains(others, id)
}

// changeMembers grows the cluster from three to five voters and back, replaces
// wiped nodes, and removes leaders.
func (w *world) changeMembers(rng *rand.Rand) {
	names, incarnation := 3, uint64(1)
	unit := time.Millisecond
	if w.opt.packs {
		unit /= 2
	}
	if w.opt.readReplica {
		w.addReadReplica()
	}
	for w.pause(time.Duration(3000+rng.IntN(25000)) * unit) {
		w.retire()
		voters, others := w.members()
		others = identity.WithoutReadReplicas(others)
		l := w.leader()
		if l == nil || len(voters) == 0 {
			continue
		}
		switch {
		case len(others) > 0:
			id := others[0]
			if rng.IntN(4) == 0 {
				w.remove(id)
				continue
			}
			w.promote(id)
		case len(voters) < 3 || len(voters) < 5 && rng.IntN(2) == 0:
			// Pick an unused name: a new one, or that of a wiped node.
			name := 1 + rng.IntN(6)
			taken := slices.ContainsFunc(voters, func(id string) bool { return identity.NameOf(id) == fmt.Sprintf("n%d", name) })
			if taken {
				names++
				name = 6 + names
			}
			incarnation++
			h := w.add(simID(name, incarnation))
			h.start()
			n := w.running(h)
			if n == nil || n.r.Bind(simCluster) != nil {
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			err := l.r.AddNonvoter(ctx, h.id)
			cancel()
			w.o.logEvent(h.id, fmt.Sprintf("joins: %v", err))
			if err == nil && rng.IntN(4) > 0 {
				w.pause(time.Duration(rng.IntN(3000)) * time.Millisecond)
				w.promote(h.id)
			}
		case len(voters) > 3:
			id := voters[rng.IntN(len(voters))]
			if rng.IntN(3) == 0 {
				id = l.id
			}
			w.remove(id)
		}
	}
}

// simReplica is the id of the read replica.
var simReplica = identity.AsReadReplica("replica.00000001")

// addReadReplica starts a read replica, and asks the leaders to add it until one does.
func (w *world) addReadReplica() {
	h := w.add(simReplica)
	h.start()
	for !w.isMember(h.id) && w.pause(200*time.Millisecond) {
		l, n := w.leader(), w.running(h)
		if l == nil || n == nil || n.r.Bind(simCluster) != nil {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		err := l.r.AddNonvoter(ctx, h.id)
		cancel()
		w.o.logEvent(h.id, fmt.Sprintf("joins: %v", err))
	}
	if w.isMember(h.id) {
		w.o.count(func(c *counts) { c.Replicas++ })
	}
}

// A read replica ends with the state of the voters, and has no erased record when a purge is confirmed.
func TestAReadReplicaThroughFaults(t *testing.T) {
	suite.Join(t, "heavy")
	for _, opt := range []simOptions{
		{seed: 0, length: time.Minute, consumers: true},
		{seed: 2, length: 20 * time.Second, packs: true, keys: true},
	} {
		t.Run(fmt.Sprint("seed ", opt.seed), func(t *testing.T) {
			t.Parallel()
			opt.readReplica = true
			res := simulate(t, opt)
			res.require(t, opt.seed)
			require.Positive(t, res.counts.Replicas)
		})
	}
}

// promote makes a node a voter once it has caught up.
func (w *world) promote(id string) {
	w.mu.Lock()
	h := w.hosts[id]
	w.mu.Unlock()
	for range 50 {
		l, n := w.leader(), w.running(h)
		if l != nil && n != nil && n.r.View().Ready && n.r.Log().Visible()+20 > l.r.Log().Visible() {
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			err := l.r.AddVoter(ctx, id)
			cancel()
			w.o.logEvent(id, fmt.Sprintf("gets a vote: %v", err))
			return
		}
		if !w.pause(200 * time.Millisecond) {
			return
		}
	}
}

// remove takes a node out of the configuration.
func (w *world) remove(id string) {
	l := w.leader()
	if l == nil {
		return
	}
	w.mu.Lock()
	for _, h := range w.hosts {
		if h.id == id {
			h.leaving.Store(true)
		}
	}
	w.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	err := l.r.RemovePeerFrom(ctx, id, l.r.Peers())
	cancel()
	w.o.count(func(c *counts) { c.Members++ })
	w.o.logEvent(id, fmt.Sprintf("is removed by %s: %v", l.id, err))
}

// retire stops nodes that were created over a minute ago and are not members. It keeps their disks, in case they turn
// out to be members after all.
func (w *world) retire() {
	if w.leader() == nil {
		return
	}
	for _, h := range w.all() {
		if time.Since(h.created) > time.Minute && !w.isMember(h.id) {
			h.kill()
		}
	}
}
