package autopilot_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/node/autopilot"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

const (
	idA = "a.00000001"
	idB = "b.00000002"
	idC = "c.00000003"
	idD = "d.00000004"
)

// nopFSM is a state machine that keeps nothing.
type nopFSM struct{}

func (nopFSM) Apply(*raft.Log) any                 { return nil }
func (nopFSM) Snapshot() (raft.FSMSnapshot, error) { return nil, errors.New("no snapshots") }
func (nopFSM) Restore(r io.ReadCloser) error       { return r.Close() }

// group is a cluster of real Raft servers in memory, one of which leads.
type group struct {
	t             *testing.T
	leader        *raft.Raft
	grace         time.Duration // grace period of dead servers; 0: autopilot's default
	stabilization time.Duration // 0: short
	servers       map[string]*raft.Raft

	mu       sync.Mutex
	members  []membership.Member
	behind   map[string]bool // reports that it is behind, even if it is not
	silent   map[string]bool // does not respond
	asked    map[string]int
	promoted []string
}

func newGroup(t *testing.T, voters []string, running ...string) *group {
	g := &group{t: t, servers: make(map[string]*raft.Raft), behind: make(map[string]bool), silent: make(map[string]bool), asked: make(map[string]int)}
	trans := make(map[string]*raft.InmemTransport)
	for _, id := range running {
		_, trans[id] = raft.NewInmemTransport(raft.ServerAddress(id))
		for other, tr := range trans {
			tr.Connect(raft.ServerAddress(id), trans[id])
			trans[id].Connect(raft.ServerAddress(other), tr)
		}
	}
	for i, id := range running {
		conf := raft.DefaultConfig()
		conf.LocalID = raft.ServerID(id)
		conf.HeartbeatTimeout, conf.ElectionTimeout, conf.LeaderLeaseTimeout = 300*time.Millisecond, 300*time.Millisecond, 300*time.Millisecond
		conf.CommitTimeout = 5 * time.Millisecond
		conf.Logger = hclog.NewNullLogger()
		store, snaps := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
		if i == 0 {
			var servers []raft.Server
			for _, v := range voters {
				servers = append(servers, raft.Server{ID: raft.ServerID(v), Address: raft.ServerAddress(v)})
			}
			require.NoError(t, raft.BootstrapCluster(conf, store, store, snaps, trans[id], raft.Configuration{Servers: servers}))
		}
		r, err := raft.NewRaft(conf, nopFSM{}, store, store, snaps, trans[id])
		require.NoError(t, err)
		g.servers[id] = r
		t.Cleanup(func() { require.NoError(t, r.Shutdown().Error()) })
	}
	g.leader = g.servers[running[0]]
	testutil.Eventually(t, time.Minute, func() error {
		if s := g.leader.State(); s != raft.Leader {
			return fmt.Errorf("the first server is %s", s)
		}
		return nil
	})
	return g
}

// View and the methods below implement the part of the leader's replica that a Pilot uses.

func (g *group) View() replica.View {
	f := g.leader.GetConfiguration()
	require.NoError(g.t, f.Error())
	v := replica.View{Term: termOf(g.leader), LeaderID: idA, IsLeader: g.leader.State() == raft.Leader}
	for _, s := range f.Configuration().Servers {
		v.Peers = append(v.Peers, replica.Peer{ID: string(s.ID), Voter: s.Suffrage == raft.Voter})
	}
	return v
}
func (g *group) Peers() []replica.Peer    { return g.View().Peers }
func (g *group) Changes() <-chan struct{} { return make(chan struct{}) }
func (g *group) Raft() *raft.Raft         { return g.leader }
func (g *group) Stats() replica.Stats {
	return replica.Stats{LastIndex: g.leader.LastIndex(), LastTerm: termOf(g.leader)}
}

func (g *group) Promote(_ context.Context, id string) error {
	g.withLock(func() { g.promoted = append(g.promoted, id) })
	return g.leader.AddVoter(raft.ServerID(id), raft.ServerAddress(id), 0, time.Minute).Error()
}

func (g *group) RemovePeerFrom(_ context.Context, id string, _ []replica.Peer) error {
	return g.leader.RemoveServer(raft.ServerID(id), 0, time.Minute).Error()
}

func (g *group) stats(_ context.Context, id string) (autopilot.Stats, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.asked[id]++
	r := g.servers[id]
	switch {
	case r == nil || g.silent[id]:
		return autopilot.Stats{}, errors.New("it does not run")
	case g.behind[id]:
		return autopilot.Stats{LastTerm: termOf(g.leader)}, nil
	}
	return autopilot.Stats{LastContact: time.Since(r.LastContact()), LastIndex: r.LastIndex(), LastTerm: termOf(r)}, nil
}

func (g *group) Members() []membership.Member {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.members
}

func (g *group) withLock(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f()
}

func (g *group) startPilot() *autopilot.Pilot {
	stabilization := 100 * time.Millisecond
	if g.stabilization > 0 {
		stabilization = g.stabilization
	}
	p := autopilot.New(autopilot.Config{
		ID: idA, Replica: g, Members: g.Members, Stats: g.stats,
		Update: 20 * time.Millisecond, Reconcile: 20 * time.Millisecond, Stabilization: stabilization,
		Grace: g.grace, MinQuorum: 1,
	})
	stop := testutil.Start(context.Background(), p.Run)
	g.t.Cleanup(func() { require.NoError(g.t, stop()) })
	return p
}

func (g *group) peers() map[string]bool {
	m := make(map[string]bool)
	for _, p := range g.View().Peers {
		m[p.ID] = p.Voter
	}
	return m
}

// awaitRounds waits until the pilot has looked at id n more times.
func (g *group) awaitRounds(id string, n int) {
	g.t.Helper()
	var from int
	g.withLock(func() { from = g.asked[id] })
	testutil.Eventually(g.t, time.Minute, func() error {
		g.mu.Lock()
		defer g.mu.Unlock()
		if got := g.asked[id] - from; got < n {
			return fmt.Errorf("%s was asked %d times", id, got)
		}
		return nil
	})
}

func alive(id string, role membership.Role) membership.Member {
	return membership.Member{ID: id, Role: role, State: membership.Alive}
}

func TestNonVoterIsPromotedWhenItHasCaughtUp(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := newGroup(t, []string{idA}, idA, idB)
		g.withLock(func() {
			g.members = []membership.Member{alive(idA, membership.RoleStorage), alive(idB, membership.RoleStorage)}
			g.behind[idB] = true
		})
		for range 300 { // more than a healthy node may lack
			require.NoError(t, g.leader.Apply([]byte("x"), time.Minute).Error())
		}
		require.NoError(t, g.leader.AddNonvoter(idB, idB, 0, time.Minute).Error())
		g.startPilot()
		g.awaitRounds(idB, 20)
		require.Equal(t, map[string]bool{idA: true, idB: false}, g.peers(), "a non-voter that is behind is not promoted")

		g.withLock(func() { g.behind[idB] = false })
		testutil.Eventually(t, time.Minute, func() error {
			if !g.peers()[idB] {
				return errors.New("not promoted")
			}
			return nil
		})
		g.withLock(func() {
			require.Contains(t, g.promoted, idB, "the promotion goes through the replica, which knows whether the server was removed")
		})
	})
}

// The defect: a failed member lost its vote at once.
func TestDefect06FailedMemberIsRemoved(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := newGroup(t, []string{idA, idB}, idA, idB)
		require.NoError(t, g.leader.AddNonvoter(idC, idC, 0, time.Minute).Error())
		require.NoError(t, g.leader.AddNonvoter(idD, idD, 0, time.Minute).Error())
		before := g.peers()
		failed := membership.Member{ID: idB, Role: membership.RoleStorage, State: membership.Failed}
		left := membership.Member{ID: idC, Role: membership.RoleStorage, State: membership.Left}
		// Gossip has never seen server d, and does not list the leader yet. Later d appears as a live member that does
		// not run Raft, so that the test can count the pilot's rounds by its requests to d.
		g.withLock(func() { g.members = []membership.Member{failed, left} })
		g.startPilot()
		g.withLock(func() { g.members = []membership.Member{failed, left, alive(idD, membership.RoleStorage)} })
		g.awaitRounds(idD, 30)
		require.Equal(t, before, g.peers())
	})
}

// A dead server is removed once its grace period is over and another server is promoted in its place.
func TestADeadServerIsReplaced(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := newGroup(t, []string{idA, idB}, idA, idB, idC)
		g.grace = 100 * time.Millisecond
		all := []membership.Member{alive(idA, membership.RoleStorage), alive(idB, membership.RoleStorage), alive(idC, membership.RoleStorage)}
		g.withLock(func() { g.members = all })
		g.startPilot()
		g.awaitRounds(idB, 30)
		for range 300 { // more than a healthy node may lack
			require.NoError(t, g.leader.Apply([]byte("x"), time.Minute).Error())
		}
		all = slices.Clone(all)
		all[1].State = membership.Failed
		g.withLock(func() { g.members = all; g.behind[idC] = true; g.silent[idB] = true })
		require.NoError(t, g.leader.AddNonvoter(idC, idC, 0, time.Minute).Error())
		g.awaitRounds(idC, 30)
		require.Equal(t, map[string]bool{idA: true, idB: true, idC: false}, g.peers(), "no voter replaces the dead one yet")

		g.withLock(func() { g.behind[idC] = false })
		testutil.Eventually(t, time.Minute, func() error {
			if got := g.peers(); !maps.Equal(got, map[string]bool{idA: true, idC: true}) {
				return fmt.Errorf("%v", got)
			}
			return nil
		})
	})
}

// Gossip reports a voter as failed, but it still responds and does its part in Raft. It stays until it stops
// responding, although another server could replace it.
func TestAServerThatRespondsIsNotDead(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := newGroup(t, []string{idA, idB, idC, idD}, idA, idB, idC, idD)
		g.grace = 50 * time.Millisecond
		all := []membership.Member{
			alive(idA, membership.RoleStorage), alive(idB, membership.RoleStorage),
			alive(idC, membership.RoleStorage), alive(idD, membership.RoleStorage),
		}
		all[1].State = membership.Failed
		g.withLock(func() { g.members = all })
		g.startPilot()
		g.awaitRounds(idB, 30)
		g.awaitRounds(idC, 30)
		require.Equal(t, map[string]bool{idA: true, idB: true, idC: true, idD: true}, g.peers())

		g.withLock(func() { g.silent[idB] = true })
		testutil.Eventually(t, time.Minute, func() error {
			if got := g.peers(); !maps.Equal(got, map[string]bool{idA: true, idC: true, idD: true}) {
				return fmt.Errorf("%v", got)
			}
			return nil
		})
	})
}

// Nodes that restarted after a voter died never hear of it in gossip. The voter is still removed once it has
// been silent for the whole grace period, without a break and while this node leads. As long as it responds,
// gossip is merely late, and it stays however long that takes.
func TestADeadServerThatGossipDoesNotKnowIsReplaced(t *testing.T) {
	suite.Join(t, "heavy")
	testutil.Bubble(t, func(t *testing.T) {
		all := []string{idA, idB, idC, idD}
		g := newGroup(t, all, all...)
		g.grace = time.Minute
		g.withLock(func() {
			g.members = []membership.Member{alive(idA, membership.RoleStorage), alive(idC, membership.RoleStorage), alive(idD, membership.RoleStorage)}
			g.silent[idB] = true
		})
		voters := map[string]bool{idA: true, idB: true, idC: true, idD: true}
		p := g.startPilot()
		dead := func() time.Duration {
			for _, s := range p.State().Servers {
				if s.ID == idB {
					require.Equal(t, "unknown", s.Gossip)
					return s.Dead
				}
			}
			return -1
		}
		// The leader was elected a moment ago, and knows nothing of earlier events.
		time.Sleep(g.grace - time.Second)
		require.Equal(t, voters, g.peers())
		require.Positive(t, dead())
		for _, s := range p.State().Servers {
			require.Equal(t, s.ID == idB, s.LastContact < 0, "the last contact is negative only for a server that never answered: %+v", s)
		}
		require.LessOrEqual(t, dead(), g.grace-time.Second)

		g.withLock(func() { g.silent[idB] = false })
		time.Sleep(3 * g.grace)
		require.Equal(t, voters, g.peers(), "a server that answers is kept")
		require.Zero(t, dead())

		g.withLock(func() { g.silent[idB] = true })
		time.Sleep(g.grace - time.Second)
		require.Equal(t, voters, g.peers(), "the grace period has restarted")
		time.Sleep(2 * time.Second)
		require.Equal(t, map[string]bool{idA: true, idC: true, idD: true}, g.peers())
	})
}

// A non-voter that is healthy only for short periods is never promoted, however many there are. It is promoted once it
// stays healthy for long enough.
func TestAFlappingNonVoterIsNotPromoted(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := newGroup(t, []string{idA}, idA, idB)
		g.stabilization = 5 * time.Second
		g.withLock(func() {
			g.members = []membership.Member{alive(idA, membership.RoleStorage), alive(idB, membership.RoleStorage)}
		})
		for range 300 { // more than a healthy node may lack
			require.NoError(t, g.leader.Apply([]byte("x"), time.Minute).Error())
		}
		g.withLock(func() { g.behind[idB] = true })
		g.startPilot()
		require.NoError(t, g.leader.AddNonvoter(idB, idB, 0, time.Minute).Error())
		for range 20 {
			g.withLock(func() { g.behind[idB] = false })
			time.Sleep(4 * time.Second)
			require.Equal(t, map[string]bool{idA: true, idB: false}, g.peers())
			g.withLock(func() { g.behind[idB] = true })
			time.Sleep(time.Second)
		}
		g.withLock(func() { g.behind[idB] = false })
		time.Sleep(6 * time.Second)
		require.Equal(t, map[string]bool{idA: true, idB: true}, g.peers())
	})
}

// The defect: every gossip member with an address got a vote.
func TestDefect05ProxyInGossipBecomesVoter(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := newGroup(t, []string{idA}, idA, idB)
		require.NoError(t, g.leader.AddNonvoter(idB, idB, 0, time.Minute).Error())
		proxy := alive("proxy1.0000000f", membership.RoleProxy)
		proxy.RPCAddr = "127.0.0.1:8410"
		g.withLock(func() {
			g.members = []membership.Member{alive(idA, membership.RoleStorage), alive(idB, membership.RoleStorage), proxy}
		})
		g.startPilot()
		testutil.Eventually(t, time.Minute, func() error {
			if !g.peers()[idB] {
				return errors.New("not promoted")
			}
			return nil
		})
		g.awaitRounds(idB, 10)
		require.Equal(t, map[string]bool{idA: true, idB: true}, g.peers())
		g.mu.Lock()
		defer g.mu.Unlock()
		require.Zero(t, g.asked[proxy.ID])
	})
}

func termOf(r *raft.Raft) uint64 {
	term, _ := strconv.ParseUint(r.Stats()["term"], 10, 64)
	return term
}
