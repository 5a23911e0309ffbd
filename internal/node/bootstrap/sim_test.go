package bootstrap_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/node/bootstrap"
	"github.com/logd-io/logd/internal/testutil/memfs"
)

var (
	errDead = errors.New("the process is gone")
	errLost = errors.New("lost on the way")
)

// world simulates nodes that start in any order and may die after any disk operation, by a kill or a power loss. Their
// network loses requests and responses, and their gossip may hide one node from another.
type world struct {
	t      *testing.T
	expect int
	ctx    context.Context

	mu            sync.Mutex
	rng           *rand.Rand
	faultsOff     bool // no more faults
	nodes         []*node
	hidden        map[[2]string]bool  // pairs in which the first node does not see the second
	bootstrapped  map[string][]string // lists that were bootstrapped, or may have been, by uuid
	violations    []string            // violated invariants
	losses        bool                // the faults include wiped nodes and forgotten promises
	bug           bug                 // the planted bug, if any
	delayed       sync.WaitGroup      // requests that are still on their way
	runErrors     []error             // errors with which Runs ended by themselves
	gossipChanged chan struct{}       // gossip changed
}

// bug is a fault that the simulation has to notice.
type bug int

const (
	noBug          bug = iota
	losesPromise       // a crash loses the promise
	assumesPromise     // the initiator treats a missing response as a promise
	forgetKeepsID      // a node that has forgotten its promise keeps the id it promised under
	wipeKeepsID        // a node that has lost all its data keeps its old id
)

// node is one data directory, and the process on it when there is one.
type node struct {
	w    *world
	name string
	id   string // a new disk gets a new id; guarded by w.mu once the world runs
	gen  int
	disk *memfs.FS
	proc *process // nil: down
	wg   sync.WaitGroup
}

func (w *world) chance(p float64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.faultsOff && w.rng.Float64() < p
}

func (w *world) pause(ctx context.Context, limit time.Duration) {
	w.mu.Lock()
	d := time.Duration(w.rng.Int64N(int64(limit)))
	w.mu.Unlock()
	wait.SleepUnless(d, ctx.Done())
}

// loseData removes all data, or only the promise, of a node that is down. w.mu is held.
func (n *node) loseData(everything bool) {
	keeps := wipeKeepsID
	if everything {
		n.disk = memfs.New()
		if err := n.disk.MkdirAll(dir); err != nil {
			n.w.violations = append(n.w.violations, err.Error())
		}
	} else {
		keeps = forgetKeepsID
		if _, err := n.disk.Stat(path.Join(dir, "state")); err == nil {
			return
		}
		_ = n.disk.Remove(path.Join(dir, "promise"))
		_ = n.disk.Remove(path.Join(dir, "bound"))
		if err := n.disk.SyncDir(dir); err != nil {
			n.w.violations = append(n.w.violations, err.Error())
		}
	}
	if n.w.bug != keeps {
		n.gen++
		n.id = fmt.Sprint(n.name, n.gen)
	}
}

// recordBootstrap checks that no two clusters share a server. A cluster that is begun again after a crash counts as the
// same one. w.mu is held.
func (w *world) recordBootstrap(id, uuid string, servers []string) {
	for other, list := range w.bootstrapped {
		if other == uuid && slices.Equal(list, servers) {
			continue
		}
		for _, s := range list {
			if other == uuid || slices.Contains(servers, s) {
				w.violations = append(w.violations, fmt.Sprintf("%s begins %s of %v, and %s of %v has begun", id, uuid, servers, other, list))
				break
			}
		}
	}
	if !slices.Contains(servers, id) {
		w.violations = append(w.violations, fmt.Sprintf("%s begins a cluster of %v", id, servers))
	}
	w.bootstrapped[uuid] = slices.Clone(servers)
}

// processOf returns the process that has that id now, or nil.
func (w *world) processOf(id string) *process {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, n := range w.nodes {
		if n.proc != nil && n.proc.id == id && n.proc.b != nil {
			return n.proc
		}
	}
	return nil
}

// maybeRedeliver may deliver a request much later, as a duplicate or for the first time. By then the sender may have
// given up, died, or got a new id.
func (w *world) maybeRedeliver(id string, p bootstrap.Promise) {
	if !w.chance(0.2) {
		return
	}
	w.delayed.Go(func() {
		w.pause(w.ctx, 10*time.Second)
		if peer := w.processOf(id); peer != nil {
			_ = peer.b.Grant(w.ctx, p.Cluster, p.Initiator, p.Servers)
		}
	})
}

type gossip struct{ *process }

func (g gossip) Changes() <-chan struct{} { return g.n.w.changes() }

func (w *world) changes() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.gossipChanged
}

// start starts a process on the node. The process dies after the given number of disk operations, unless that number is
// negative.
func (n *node) start(stepsLeft int) {
	w := n.w
	ctx, cancel := context.WithCancel(w.ctx)
	w.mu.Lock()
	l := &process{FS: n.disk, n: n, id: n.id, stepsLeft: stepsLeft, cancel: cancel}
	n.proc = l
	w.mu.Unlock()
	store, err := bootstrap.Open(l, dir)
	if err != nil {
		require.ErrorIs(w.t, err, errDead)
		return
	}
	b := bootstrap.New(bootstrap.Config{
		ID: l.id, Expect: w.expect, Store: store, Replica: l, Peers: gossip{l}, Asker: l,
	})
	w.mu.Lock()
	l.b = b
	w.mu.Unlock()
	n.wg.Go(func() {
		err := b.Run(ctx)
		w.mu.Lock()
		defer w.mu.Unlock()
		if err != nil && !l.dead && ctx.Err() == nil {
			w.runErrors = append(w.runErrors, fmt.Errorf("%s: %w", l.id, err))
		}
	})
}

// tick simulates one step of the nodes' environment: gossip, replication, and processes that start or die.
func (w *world) tick() {
	w.mu.Lock()
	var leaders, followers []*process
	var starts []*node
	for _, n := range w.nodes {
		switch {
		case n.proc == nil && w.losses && !w.faultsOff && w.rng.IntN(30) == 0:
			n.loseData(w.rng.IntN(2) == 0)
		case n.proc == nil && (w.faultsOff || w.rng.IntN(8) == 0):
			starts = append(starts, n)
		case n.proc != nil && !w.faultsOff && w.rng.IntN(40) == 0:
			n.proc.die()
		case n.proc != nil && n.proc.b != nil:
			if n.proc.HasState() {
				leaders = append(leaders, n.proc)
			} else {
				followers = append(followers, n.proc)
			}
		}
		for _, other := range w.nodes {
			w.hidden[[2]string{n.name, other.name}] = !w.faultsOff && w.rng.IntN(3) == 0
		}
	}
	close(w.gossipChanged)
	w.gossipChanged = make(chan struct{})
	var lifetimes []int
	for range starts {
		lifetimes = append(lifetimes, w.rng.IntN(30))
	}
	w.mu.Unlock()
	for i, n := range starts {
		n.start(lifetimes[i])
	}
	for _, from := range leaders {
		var p bootstrap.Promise
		state := from.read("state")
		require.NoError(w.t, json.Unmarshal([]byte(state), &p))
		for _, to := range followers {
			if slices.Contains(p.Servers, to.id) && to.Bound() == p.Cluster && !w.chance(0.5) {
				_ = to.write("state", state) // the process may die during this write
			}
		}
	}
}

// simulate runs n nodes with that bootstrap_expect, first with faults and then without.
func simulate(t *testing.T, seed uint64, n, expect int, edit ...func(*world)) *world {
	ctx, cancel := context.WithCancel(t.Context())
	w := &world{
		t: t, expect: expect, ctx: ctx, rng: rand.New(rand.NewPCG(seed, 1)),
		hidden: map[[2]string]bool{}, bootstrapped: map[string][]string{}, gossipChanged: make(chan struct{}),
	}
	for _, e := range edit {
		e(w)
	}
	for i := range n {
		disk := memfs.New()
		require.NoError(t, disk.MkdirAll(dir))
		w.nodes = append(w.nodes, &node{w: w, name: string(rune('a' + i)), id: string(rune('a'+i)) + "0", disk: disk})
	}
	for i := range 600 {
		if i == 300 {
			w.mu.Lock()
			w.faultsOff = true
			w.mu.Unlock()
		}
		w.tick()
		w.pause(ctx, 200*time.Millisecond)
	}
	cancel()
	for _, n := range w.nodes {
		n.wg.Wait()
	}
	w.delayed.Wait()
	return w
}
