package bootstrap_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/node/bootstrap"
	"github.com/logd-io/logd/internal/testutil"
)

// fakeRaft is a node's Raft as far as bootstrap sees it, in memory.
type fakeRaft struct {
	mu      sync.Mutex
	bound   string
	state   bool
	servers []string
	bindErr error
	changed chan struct{}
}

func newFakeRaft() *fakeRaft { return &fakeRaft{changed: make(chan struct{})} }

func (r *fakeRaft) HasState() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.state
}

func (r *fakeRaft) Bound() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.bound
}

func (r *fakeRaft) Bind(uuid string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.bindErr == nil {
		r.bound = uuid
	}
	return r.bindErr
}

func (r *fakeRaft) Bootstrap(_ context.Context, uuid string, servers []string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.bound, r.servers, r.state = uuid, servers, true
	return nil
}

func (r *fakeRaft) Changes() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed
}

// receiveState simulates state that arrives from another node.
func (r *fakeRaft) receiveState() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state = true
	close(r.changed)
	r.changed = make(chan struct{})
}

type fixedPeers []bootstrap.Peer

func (p fixedPeers) Peers() []bootstrap.Peer  { return p }
func (p fixedPeers) Changes() <-chan struct{} { return nil }

type asker func(id string, p bootstrap.Promise) error

func (a asker) Promise(_ context.Context, id string, p bootstrap.Promise) error { return a(id, p) }

func candidate(id string) bootstrap.Peer { return bootstrap.Peer{ID: id, Expect: 3, Alive: true} }

// newConfig returns the configuration and the fake Raft of a node that expects a cluster of three. A test may change
// both.
func newConfig(t *testing.T, id string, peers ...bootstrap.Peer) (bootstrap.Config, *fakeRaft) {
	t.Helper()
	store, err := bootstrap.Open(newFS(t), dir)
	require.NoError(t, err)
	r := newFakeRaft()
	return bootstrap.Config{
		ID: id, Expect: 3, Store: store, Replica: r, Bound: r.Bound, Peers: fixedPeers(peers),
		Asker:   asker(func(string, bootstrap.Promise) error { return nil }),
		NewUUID: func() string { return u1 },
		Retry:   time.Millisecond, Settle: 10 * time.Millisecond,
	}, r
}

func run(t *testing.T, cfg bootstrap.Config) error {
	t.Helper()
	return bootstrap.New(cfg).Run(testutil.Context(t, time.Minute))
}

func TestInitiatorBootstrapsWhenAllHavePromised(t *testing.T) {
	cfg, r := newConfig(t, "a", candidate("c"), candidate("b"), bootstrap.Peer{ID: "joiner", Alive: true},
		bootstrap.Peer{ID: "dead", Expect: 3})
	var mu sync.Mutex
	asks := map[string]int{}
	cfg.Asker = asker(func(id string, p bootstrap.Promise) error {
		mu.Lock()
		defer mu.Unlock()
		require.Equal(t, promise(u1, "a", "b", "c"), p)
		own, ok := cfg.Store.Promised()
		require.True(t, ok, "the initiator makes its own promise first")
		require.Equal(t, p, own)
		require.False(t, r.HasState())
		asks[id]++
		if id == "c" && asks[id] < 5 {
			return errors.New("the network is down")
		}
		return nil
	})
	require.NoError(t, run(t, cfg))
	require.True(t, r.HasState())
	require.Equal(t, u1, r.Bound())
	require.Equal(t, []string{"a", "b", "c"}, r.servers)
	require.Equal(t, map[string]int{"b": 1, "c": 5}, asks)
}

func TestOneNodeBootstrapsItself(t *testing.T) {
	cfg, r := newConfig(t, "a")
	cfg.Expect = 1
	require.NoError(t, run(t, cfg))
	require.Equal(t, []string{"a"}, r.servers)
}

// A promise is carried out after a restart whatever gossip says by then.
func TestPromiseIsCarriedOutAfterARestart(t *testing.T) {
	for name, peers := range map[string][]bootstrap.Peer{
		"none seen":   nil,
		"others seen": {candidate("x"), candidate("y")},
		"too many":    {candidate("b"), candidate("c"), candidate("d")},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, r := newConfig(t, "a", peers...)
			require.NoError(t, cfg.Store.Make(promise(u2, "a", "b", "c")))
			require.NoError(t, run(t, cfg))
			require.Equal(t, u2, r.Bound())
			require.Equal(t, []string{"a", "b", "c"}, r.servers)
		})
	}
}

func TestOthersWaitForState(t *testing.T) {
	cfg, r := newConfig(t, "b", candidate("a"), candidate("c"))
	b := bootstrap.New(cfg)
	ended := make(chan error, 1)
	ctx := testutil.Context(t, time.Minute)
	go func() { ended <- b.Run(ctx) }()
	require.NoError(t, b.Grant(ctx, u1, "a", []string{"a", "b", "c"}))
	require.Equal(t, u1, r.Bound())
	require.Empty(t, ended)
	r.receiveState()
	require.NoError(t, <-ended)
	require.Nil(t, r.servers, "only the initiator bootstraps")
}

// After a crash between promise and bind, the next start binds the node.
func TestBindIsRepeated(t *testing.T) {
	cfg, r := newConfig(t, "b")
	r.bindErr = errors.New("crash")
	require.ErrorIs(t, bootstrap.New(cfg).Grant(t.Context(), u1, "a", []string{"a", "b", "c"}), r.bindErr)
	r.bindErr = nil
	ended := make(chan error, 1)
	ctx := testutil.Context(t, time.Minute)
	go func() { ended <- bootstrap.New(cfg).Run(ctx) }()
	testutil.Eventually(t, time.Minute, func() error {
		if r.Bound() != u1 {
			return errors.New("not bound")
		}
		return nil
	})
	r.receiveState()
	require.NoError(t, <-ended)
}

func TestGrantRefuses(t *testing.T) {
	servers := []string{"a", "b", "c"}
	cfg, r := newConfig(t, "b")
	b := bootstrap.New(cfg)
	grant := func(cluster, initiator string, servers ...string) error {
		return b.Grant(t.Context(), cluster, initiator, servers)
	}
	var (
		invalid  *bootstrap.InvalidError
		expect   *bootstrap.ExpectError
		promised *bootstrap.PromisedError
		state    *bootstrap.HasStateError
	)
	require.ErrorAs(t, grant(u1, "a", "a", "c", "d"), &invalid, "the list lacks this node")
	require.ErrorAs(t, grant(u1, "b", "b", "c", "d"), &invalid, "the initiator is this node")
	require.ErrorAs(t, grant("x", "a", servers...), &invalid)
	require.ErrorAs(t, grant(u1, "a", "a", "b"), &expect)
	_, ok := cfg.Store.Promised()
	require.False(t, ok, "a refusal promises nothing")

	require.NoError(t, grant(u1, "a", servers...))
	require.NoError(t, grant(u1, "a", servers...), "the same promise is granted again")
	require.ErrorAs(t, grant(u2, "a", servers...), &promised)
	require.Equal(t, promise(u1, servers...), promised.To)
	require.ErrorAs(t, grant(u1, "0", "0", "b", "c"), &promised)

	r.receiveState()
	require.ErrorAs(t, grant(u1, "a", servers...), &state, "a node with state refuses even the same promise")
	require.Equal(t, u1, state.Cluster)

	t.Run("bound by a join", func(t *testing.T) {
		cfg, r := newConfig(t, "b")
		require.NoError(t, r.Bind(u2))
		require.ErrorAs(t, bootstrap.New(cfg).Grant(t.Context(), u1, "a", servers), &state)
		_, ok := cfg.Store.Promised()
		require.False(t, ok)
		require.NoError(t, run(t, cfg), "a bound node needs no bootstrap")
	})
	t.Run("a node that only joins", func(t *testing.T) {
		cfg, r := newConfig(t, "b", candidate("a"), candidate("c"))
		cfg.Expect = 0
		require.ErrorAs(t, bootstrap.New(cfg).Grant(t.Context(), u1, "a", servers), &expect)
		require.NoError(t, run(t, cfg))
		require.False(t, r.HasState())
	})
}

// Run reports problems that only an operator can solve, and keeps running, since they may be solved.
func TestRunReportsWhyItWaits(t *testing.T) {
	refusing := asker(func(id string, _ bootstrap.Promise) error {
		if id == "c" {
			return &bootstrap.RefusedError{Peer: id, Err: &bootstrap.PromisedError{To: promise(u2, "0", "c", "d")}}
		}
		return nil
	})
	silent := asker(func(id string, _ bootstrap.Promise) error {
		if id == "c" {
			return errors.New("no route")
		}
		return nil
	})
	all := []bootstrap.Peer{candidate("b"), candidate("c")}
	for name, tc := range map[string]struct {
		id        string
		peers     []bootstrap.Peer
		asker     bootstrap.Asker
		before    func(*testing.T, *bootstrap.Config)
		wantParts []string
	}{
		"one missing": {id: "a", peers: []bootstrap.Peer{candidate("b")},
			wantParts: []string{"bootstrap_expect is 3", "2 without state", "a, b"}},
		"not the initiator": {id: "b", peers: []bootstrap.Peer{candidate("a"), candidate("c")},
			wantParts: []string{"all expected nodes are here", "waiting for a to ask"}},
		"too many": {id: "a", peers: []bootstrap.Peer{candidate("b"), candidate("c"), candidate("d")},
			wantParts: []string{"bootstrap_expect is 3", "4 nodes", "a, b, c, d"}},
		"another bootstrap_expect": {id: "a", peers: []bootstrap.Peer{candidate("b"), {ID: "c", Expect: 5, Alive: true}},
			wantParts: []string{"bootstrap_expect is 5 on c", "3 here"}},
		"a promise missing": {id: "a", peers: all, asker: silent,
			wantParts: []string{"the promise of c", "stop all of a, b, c", "bootstrap forget"}},
		"a refused promise": {id: "a", peers: all, asker: refusing,
			wantParts: []string{"c refused", u2, "bootstrap forget", "promised itself to cluster " + u1}},
		"promised": {id: "b", before: func(t *testing.T, c *bootstrap.Config) {
			require.NoError(t, c.Store.Make(promise(u1, "a", "b", "c")))
		}, wantParts: []string{u1, "waiting for it to bootstrap", "If a will never come back", "stop all of a, b, c", "bootstrap forget"}},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, r := newConfig(t, tc.id, tc.peers...)
			if tc.asker != nil {
				cfg.Asker = tc.asker
			}
			if tc.before != nil {
				tc.before(t, &cfg)
			}
			reasons := make(chan string, 64)
			cfg.OnWaitReason = func(what string) { reasons <- what }
			ctx, cancel := context.WithCancelCause(testutil.Context(t, time.Minute))
			ended := make(chan error, 1)
			go func() { ended <- bootstrap.New(cfg).Run(ctx) }()
			got := <-reasons
			for _, part := range tc.wantParts {
				require.Contains(t, got, part)
			}
			require.Empty(t, ended)
			require.False(t, r.HasState())
			why := errors.New("enough")
			cancel(why)
			require.ErrorIs(t, <-ended, why)
			require.Empty(t, reasons, "an unchanged reason is reported once")
		})
	}
}

// changingPeers is gossip that a test changes.
type changingPeers struct{ *testutil.List[bootstrap.Peer] }

func (p changingPeers) Peers() []bootstrap.Peer { return p.Items() }

// Once the problem is solved, no node needs a restart.
func TestRunContinuesOnceTheProblemIsSolved(t *testing.T) {
	gossip := changingPeers{testutil.NewList[bootstrap.Peer]()}
	cfg, r := newConfig(t, "a")
	cfg.Peers = gossip
	reasons := make(chan string, 64)
	cfg.OnWaitReason = func(what string) { reasons <- what }
	var refused sync.Once
	cfg.Asker = asker(func(id string, _ bootstrap.Promise) (err error) {
		refused.Do(func() { err = &bootstrap.RefusedError{Peer: id, Err: errors.New("not yet")} })
		return err
	})
	ended := make(chan error, 1)
	ctx := testutil.Context(t, time.Minute)
	go func() { ended <- bootstrap.New(cfg).Run(ctx) }()
	require.Contains(t, <-reasons, "1 without state")
	gossip.Set(candidate("b"), bootstrap.Peer{ID: "c", Expect: 5, Alive: true})
	require.Contains(t, <-reasons, "bootstrap_expect is 5 on c")
	gossip.Set(candidate("b"), candidate("c"), candidate("d"))
	require.Contains(t, <-reasons, "4 nodes without state")
	gossip.Set(candidate("b"), candidate("c"))
	require.Contains(t, <-reasons, "not yet")
	require.NoError(t, <-ended)
	require.Equal(t, []string{"a", "b", "c"}, r.servers)
}

func TestRunEnds(t *testing.T) {
	for name, tc := range map[string]struct {
		peers     []bootstrap.Peer
		wantParts []string
	}{
		"a peer with state": {[]bootstrap.Peer{candidate("b"), {ID: "c", Expect: 3, HasState: true, Cluster: u2, Alive: true}},
			[]string{"c", u2, "only join"}},
		"a dead peer with state": {[]bootstrap.Peer{candidate("b"), candidate("c"), {ID: "d", HasState: true}},
			[]string{"d"}},
	} {
		t.Run(name, func(t *testing.T) {
			cfg, r := newConfig(t, "a", tc.peers...)
			err := run(t, cfg)
			var state *bootstrap.PeerStateError
			require.ErrorAs(t, err, &state)
			for _, part := range tc.wantParts {
				require.ErrorContains(t, err, part)
			}
			require.False(t, r.HasState())
			_, ok := cfg.Store.Promised()
			require.False(t, ok)
		})
	}
	t.Run("a cancelled context", func(t *testing.T) {
		cfg, _ := newConfig(t, "a")
		ctx, cancel := context.WithCancelCause(t.Context())
		why := errors.New("enough")
		cancel(why)
		require.ErrorIs(t, bootstrap.New(cfg).Run(ctx), why)
	})
	t.Run("a promise that could not be written", func(t *testing.T) {
		cfg, r := newConfig(t, "a", candidate("b"), candidate("c"))
		fs := &failingFS{FS: newFS(t), failSyncDir: true}
		var err error
		cfg.Store, err = bootstrap.Open(fs, dir)
		require.NoError(t, err)
		require.ErrorContains(t, run(t, cfg), "no disk today")
		require.False(t, r.HasState())
	})
}

// A node that bootstraps alone needs no promise from a peer, so no peer can stop it from creating a second cluster. It
// therefore first waits for a response from every configured address.
func TestASingleNodeBootstrapsOnlyAfterAllAddressesRespond(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		r := newFakeRaft()
		store, err := bootstrap.Open(newFS(t), dir)
		require.NoError(t, err)
		var mu sync.Mutex
		unreached, reasons := []string{"node2:8401"}, ""
		b := bootstrap.New(bootstrap.Config{
			ID: "n1", Expect: 1, Store: store, Replica: r, Peers: fixedPeers{{ID: "n1", Expect: 1, Alive: true}},
			Unanswered: func() []string {
				mu.Lock()
				defer mu.Unlock()
				return unreached
			},
			OnWaitReason: func(what string) { reasons = what },
		})
		done := make(chan error, 1) // 1: Run's result
		go func() { done <- b.Run(t.Context()) }()
		time.Sleep(time.Hour)
		require.False(t, r.HasState())
		require.Contains(t, reasons, "node2:8401")
		mu.Lock()
		unreached = nil
		mu.Unlock()
		require.NoError(t, <-done)
		require.Equal(t, []string{"n1"}, r.servers)
	})
}
