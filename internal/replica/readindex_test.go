package replica_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/apierr"
)

// gate controls one node's connections. A test can hold back the peers' responses, and the requests of both
// sides.
type gate struct {
	mu      sync.Mutex
	hold    func() bool    // reports whether to hold back a received answer; nil: never; guarded by mu
	blocked bool           // all requests are blocked; guarded by mu
	held    map[string]int // answers kept back, by peer; guarded by mu
	permits map[string]int // how many more may pass, by peer; guarded by mu
	changed chan struct{}  // closed and replaced, under mu, when any field above changes
}

func newGate() *gate {
	return &gate{changed: make(chan struct{}), held: map[string]int{}, permits: map[string]int{}}
}

func (g *gate) set(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
	close(g.changed)
	g.changed = make(chan struct{})
}

func (g *gate) holdIf(f func() bool) { g.set(func() { g.hold = f }) }

// open lets everything through.
func (g *gate) open() { g.set(func() { g.hold, g.blocked = nil, false }) }

// releaseOne lets one held answer of that peer through.
func (g *gate) releaseOne(peer string) { g.set(func() { g.permits[peer]++ }) }

func (g *gate) heldOf(peer string) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.held[peer]
}

// gatedConn is a connection to peer through a gate.
type gatedConn struct {
	net.Conn
	g      *gate
	peer   string // "" if a peer dialled the node
	once   sync.Once
	closed chan struct{}
}

func (g *gate) conn(peer string, c net.Conn) net.Conn {
	return &gatedConn{Conn: c, g: g, peer: peer, closed: make(chan struct{})}
}

func (c *gatedConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// waitWhile waits as long as the given condition is true. It evaluates the condition under the gate's mu.
func (c *gatedConn) waitWhile(blocked func() bool) error {
	for {
		c.g.mu.Lock()
		wait, changed := blocked(), c.g.changed
		c.g.mu.Unlock()
		if !wait {
			return nil
		}
		select {
		case <-changed:
		case <-c.closed:
			return net.ErrClosed
		}
	}
}

// Read holds back a received answer if the gate requires it. Each answer of a peer is one Read.
func (c *gatedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	counted := false
	gone := c.waitWhile(func() bool {
		g := c.g
		hold := err == nil && c.peer != "" && g.hold != nil && g.hold()
		if hold && g.permits[c.peer] > 0 {
			g.permits[c.peer]--
			hold = false
		}
		if hold != counted {
			counted = hold
			g.held[c.peer]--
			if hold {
				g.held[c.peer] += 2
			}
		}
		return hold
	})
	if gone != nil {
		return 0, gone
	}
	return n, err
}

func (c *gatedConn) Write(b []byte) (int, error) {
	if err := c.waitWhile(func() bool { return c.g.blocked }); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

// slowLeader boots three nodes, makes n1 the leader, and returns the gate of its connections. n1 has a lease of
// ten virtual seconds, and the others have one of 300 ms.
func slowLeader(t *testing.T, onOpen func(string, *replica.Replica)) (*cluster, *node, *gate) {
	c := newCluster(t, func(cfg *replica.Config) {
		cfg.Heartbeat = 300 * time.Millisecond
		if cfg.ID == nodeID(1) {
			cfg.Heartbeat = 10 * time.Second
		}
	})
	c.onOpen = onOpen
	g := newGate()
	c.wrap = func(from, to string, conn net.Conn) net.Conn {
		if from == nodeID(1) {
			return g.conn(to, conn)
		}
		if to == nodeID(1) {
			return g.conn("", conn)
		}
		return conn
	}
	c.boot(3)
	c.produce([16]byte{1}, 0, "first")
	n1 := c.node(nodeID(1))
	for {
		l := c.leader()
		if l == n1 {
			c.produce([16]byte{1}, 1, "second")
			for _, n := range c.up() {
				n.awaitNext(2) // from here on they answer every AppendEntries with success
			}
			return c, n1, g
		}
		if err := l.r.Transfer(context.Background(), n1.id); err == nil {
			n1.await("leads", func(v replica.View) bool { return v.IsLeader || v.LeaderID != n1.id && v.LeaderID != "" })
		}
	}
}

// leaderOtherThan waits until a node other than the given one leads, and returns that leader.
func (c *cluster) leaderOtherThan(old *node) *node {
	for {
		for _, n := range c.up() {
			if n != old && n.r.View().IsLeader {
				return n
			}
		}
		time.Sleep(10 * time.Millisecond) // the sleep is in virtual time
	}
}

// I16: a leader that was replaced and has not noticed answers no linearizable read. Its followers' responses to
// requests from before the read arrive late. If they counted, they would make a majority, and the read would
// miss an acknowledged record. raft.VerifyLeader by itself does count them.
func TestADeposedLeaderAnswersNoLinearizableRead(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		ctx := context.Background()
		// By default, an idle leader sends too seldom for one of its requests to be held.
		c, old, g := slowLeader(t, func(_ string, r *replica.Replica) { r.SetCommitTimeout(5 * time.Millisecond) })
		defer c.close()
		defer g.open()
		// A follower that is not ready calls ReadIndex on the leader too, and that call's round would consume
		// the held answer.
		for _, n := range c.up() {
			n.await("is ready", isReady)
		}
		at, err := old.r.ReadIndex(ctx)
		require.NoError(t, err)
		require.EqualValues(t, uint64(2), at)

		time.Sleep(200 * time.Millisecond) // until the last commit is announced: Raft would not see that response
		g.holdIf(func() bool { return true })
		time.Sleep(100 * time.Millisecond) // an AppendEntries is sent to each peer every 10 ms
		require.NotZero(t, g.heldOf(nodeID(2)))
		require.NotZero(t, g.heldOf(nodeID(3)))
		g.set(func() { g.blocked = true })

		l := c.leaderOtherThan(old)
		p, err := l.r.Submit(batchOf("acknowledged"))
		require.NoError(t, err)
		_, err = p.Wait(ctx)
		require.NoError(t, err)
		require.Equal(t, uint64(3), l.r.Log().Visible())
		require.True(t, old.r.View().IsLeader, "the deposed leader still believes that it leads")

		type answer struct {
			at  uint64
			err error
		}
		answers := make(chan answer, 1)
		go func() {
			at, err := old.r.ReadIndex(ctx)
			answers <- answer{uint64(at), err}
		}()
		verified := make(chan error, 1)
		go func() { verified <- old.r.Raft().VerifyLeader().Error() }()
		synctest.Wait()
		g.releaseOne(nodeID(2))
		synctest.Wait()
		require.NoError(t, <-verified, "raft.VerifyLeader wrongly confirms the deposed leader")
		require.Empty(t, answers)
		g.releaseOne(nodeID(3))
		synctest.Wait()
		require.Empty(t, answers)
		bounded, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err = old.r.ReadIndex(bounded)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		// The deposed leader also does not report a position as unknown just because its own log ends earlier.
		var behind apierr.Behind
		require.ErrorAs(t, old.r.WaitPosition(ctx, 3, 50*time.Millisecond), &behind)

		g.open()
		var notLeader *replica.NotLeaderError
		require.ErrorAs(t, (<-answers).err, &notLeader)
		at, err = l.r.ReadIndex(ctx)
		require.NoError(t, err)
		require.EqualValues(t, uint64(3), at)
	})
}

// A leader that has not applied an entry of its own term yet does not know
// what was acknowledged before it. It waits.
func TestAReadWaitsForTheLeadersFirstEntry(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *replica.Config) { cfg.Heartbeat = 10 * time.Second })
		defer c.close()
		g := newGate()
		c.wrap = func(from, to string, conn net.Conn) net.Conn {
			if from == nodeID(2) {
				return g.conn(to, conn)
			}
			return conn
		}
		defer g.open()
		c.boot(3)
		c.produce([16]byte{1}, 0, "first")
		next := c.node(nodeID(2))
		next.await("ready", isReady)
		elected := func() bool {
			r := next.r.Raft()
			return r != nil && r.State() == raft.Leader
		}
		g.holdIf(elected)
		if l := c.leader(); l != next {
			require.NoError(t, l.r.Transfer(context.Background(), next.id))
		}
		for !elected() {
			time.Sleep(time.Millisecond)
		}
		answered := make(chan error, 1)
		go func() {
			at, err := next.r.ReadIndex(context.Background())
			if err == nil && at != 1 {
				err = fmt.Errorf("position %d", at)
			}
			answered <- err
		}()
		time.Sleep(time.Second)
		require.Equal(t, replica.StateLeader, next.r.View().State)
		require.False(t, next.r.View().IsLeader)
		require.Empty(t, answered)
		g.open()
		require.NoError(t, <-answered)
	})
}

// Only voters confirm a read. A leader that loses leadership during the read returns NotLeaderError.
func TestNonVotersConfirmNoRead(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c := boot(t, 3, nil)
		defer c.close()
		c.produce([16]byte{1}, 0, "first")
		l := c.leader()
		voters := c.up()
		for _, id := range []string{nodeID(4), nodeID(5)} {
			n := c.startBound(id, testCluster)
			require.NoError(t, l.r.AddNonvoter(context.Background(), id))
			n.awaitNext(1)
		}
		at, err := l.r.ReadIndex(context.Background())
		require.NoError(t, err)
		require.EqualValues(t, uint64(1), at)
		for _, n := range voters {
			if n != l {
				require.NoError(t, n.stop())
			}
		}
		require.True(t, l.r.View().IsLeader)
		var notLeader *replica.NotLeaderError
		_, err = l.r.ReadIndex(context.Background())
		require.ErrorAs(t, err, &notLeader)
	})
}

// A read sees all records that were acknowledged or shown by any node before it, in clusters of one and three.
// Followers name the leader. Concurrent reads share rounds.
func TestReadIndex(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			t.Parallel()
			ctx := context.Background()
			registries := map[string]*prometheus.Registry{}
			c := boot(t, size, func(cfg *replica.Config) {
				registries[cfg.ID] = prometheus.NewRegistry()
				cfg.Registerer = registries[cfg.ID]
			})
			l := c.leader()
			for i := range uint64(50) {
				c.produce([16]byte{1}, i, "x")
				at, err := l.r.ReadIndex(ctx)
				require.NoError(t, err)
				require.EqualValues(t, i+1, at)
			}
			var wg sync.WaitGroup
			stop := make(chan struct{})
			wg.Go(func() {
				for i := uint64(50); ; i++ {
					select {
					case <-stop:
						return
					default:
						c.produce([16]byte{1}, i, "x")
					}
				}
			})
			for range 4 {
				wg.Go(func() {
					for range 100 {
						var seen uint64
						for _, n := range c.up() {
							seen = max(seen, n.r.Log().Visible())
						}
						at, err := l.r.ReadIndex(ctx)
						if err != nil || uint64(at) < seen {
							t.Errorf("position %d, %v: another reader has seen %d", at, err, seen)
						}
					}
				})
			}
			gone, cancel := context.WithCancelCause(ctx)
			cancel(errors.New("client went away"))
			_, err := l.r.ReadIndex(gone)
			if err != nil { // the response may come before the cancellation is seen
				require.EqualError(t, err, "client went away")
			}
			var many sync.WaitGroup
			for range 300 {
				many.Go(func() {
					if _, err := l.r.ReadIndex(ctx); err != nil {
						t.Error(err)
					}
				})
			}
			many.Wait()
			close(stop)
			wg.Wait()
			for _, n := range c.others(l) {
				n.await("knows the leader", func(v replica.View) bool { return v.LeaderID == l.id })
				var notLeader *replica.NotLeaderError
				_, err := n.r.ReadIndex(ctx)
				require.ErrorAs(t, err, &notLeader)
				require.Equal(t, l.id, notLeader.LeaderID)
			}
			families, err := registries[l.id].Gather()
			require.NoError(t, err)
			for _, f := range families {
				if f.GetName() == "logd_replica_read_index_calls" {
					h := f.GetMetric()[0].GetHistogram()
					t.Logf("%.0f reads in %d rounds", h.GetSampleSum(), h.GetSampleCount())
					require.Less(t, float64(h.GetSampleCount()), h.GetSampleSum())
					require.GreaterOrEqual(t, h.GetSampleSum(), 749.0) // the cancelled read may be missing
				}
			}
			require.NoError(t, l.stop())
			_, err = l.openAgain().ReadIndex(ctx)
			var notLeader *replica.NotLeaderError
			require.ErrorAs(t, err, &notLeader, "raft does not run")
		})
	}
}

// openAgain opens a stopped node's replica and does not run it.
func (n *node) openAgain() *replica.Replica {
	r := n.open()
	n.c.t.Cleanup(func() { require.NoError(n.c.t, r.Close()) })
	return r
}

// A follower may already show a committed record that the leader has not applied yet. The read waits for that
// record.
func TestAReadSeesARecordThatAFollowerHasShown(t *testing.T) {
	t.Parallel()
	c := boot(t, 3, nil)
	c.produce([16]byte{1}, 0, "first")
	l := c.leader()
	release := sync.OnceFunc(l.r.HoldApply())
	defer release()
	p, err := l.r.Submit(batchOf("second"))
	require.NoError(t, err)
	for _, n := range c.others(l) {
		n.awaitNext(2)
	}
	require.Equal(t, uint64(1), l.r.Log().Visible())
	bounded, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
	defer cancel()
	_, err = l.r.ReadIndex(bounded)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	release()
	at, err := l.r.ReadIndex(context.Background())
	require.NoError(t, err)
	require.EqualValues(t, uint64(2), at)
	_, err = p.Result()
	require.NoError(t, err)
}
