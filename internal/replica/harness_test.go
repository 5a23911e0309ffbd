package replica_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
)

const testCluster = "0f0e0d0c-0b0a-4908-8706-050403020100"

// testTimeout bounds a wait for something that has to happen; no test expects
// it to run out.
const testTimeout = 60 * time.Second

// inFormat1 makes the nodes write data as the first release did. See node.open.
func inFormat1(cfg *replica.Config) { cfg.FirstFormat = entry.FormatLog }

// cluster is some replicas over in-memory connections and filesystems. It begins in the newest format.
type cluster struct {
	t      testing.TB
	conf   func(*replica.Config)
	wrap   func(from, to string, conn net.Conn) net.Conn // if set, wraps each dialled connection
	onOpen func(id string, r *replica.Replica)           // if set, is called with each replica before it runs

	mu     sync.Mutex
	nodes  map[string]*node         // guarded by mu
	cut    map[[2]string]bool       // pairs that cannot connect; guarded by mu
	noDial map[[2]string]bool       // {from, to} that cannot open new connections, but keep old ones; guarded by mu
	live   map[[2]string][]net.Conn // by {from, to}; guarded by mu
}

// node is a replica that can be killed and started again.
type node struct {
	c      *cluster
	id     string
	fs     *memfs.FS
	r      *replica.Replica // nil while it is down; guarded by cluster.mu
	cancel context.CancelFunc
	ended  chan error
}

func nodeID(i int) string { return fmt.Sprintf("n%d.%08x", i, i) }

func newCluster(t testing.TB, conf func(*replica.Config)) *cluster {
	c := &cluster{t: t, conf: conf, nodes: map[string]*node{}, cut: map[[2]string]bool{}, noDial: map[[2]string]bool{}, live: map[[2]string][]net.Conn{}}
	t.Cleanup(c.close)
	return c
}

// boot makes n nodes of one cluster and starts them.
func boot(t testing.TB, n int, conf func(*replica.Config)) *cluster {
	c := newCluster(t, conf)
	c.boot(n)
	return c
}

// boot makes the first n nodes and starts them.
func (c *cluster) boot(n int) (ids []string) {
	for i := range n {
		ids = append(ids, nodeID(i+1))
	}
	for _, id := range ids {
		c.add(id).start()
	}
	c.bootstrap(ids)
	return ids
}

// bootstrap makes a cluster of the running nodes with these ids.
func (c *cluster) bootstrap(ids []string) {
	c.t.Helper()
	if r := c.node(ids[0]).r; r.Topics().MinFormat == entry.FormatLog {
		require.NoError(c.t, r.BootstrapInFormat1(testCluster, ids))
	} else {
		require.NoError(c.t, r.Bootstrap(context.Background(), testCluster, ids))
	}
	for _, id := range ids[1:] {
		require.NoError(c.t, c.node(id).r.Bind(testCluster))
	}
}

// bootSettled boots n nodes, gives them ten numbered records, and waits until none counts as just started.
func (c *cluster) bootSettled(n int) {
	c.t.Helper()
	c.boot(n)
	c.produce([16]byte{1}, 0, numbered(0, 10)...)
	c.awaitNext(10)
	time.Sleep(5 * time.Second)
}

func (c *cluster) add(id string) *node {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := &node{c: c, id: id, fs: memfs.New()}
	c.nodes[id] = n
	return n
}

// startBound starts a new node and binds it to a cluster. The caller adds the node to the configuration.
func (c *cluster) startBound(id, clusterID string) *node {
	c.t.Helper()
	n := c.add(id)
	n.start()
	require.NoError(c.t, n.r.Bind(clusterID))
	return n
}

func (c *cluster) node(id string) *node {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[id]
}

// dial connects from one node to another, as TLS would.
func (c *cluster) dial(from, to string) (net.Conn, error) {
	r := c.reach(from, to)
	if r == nil {
		return nil, errors.New("connection refused")
	}
	near, far := net.Pipe()
	c.mu.Lock()
	c.live[[2]string{from, to}] = append(c.live[[2]string{from, to}], near)
	c.mu.Unlock()
	r.Accept(far, identity.NameOf(from))
	if c.wrap != nil {
		return c.wrap(from, to, near), nil
	}
	return near, nil
}

// reach returns the replica of the destination node, or nil if the source node cannot connect to it.
func (c *cluster) reach(from, to string) *replica.Replica {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := c.nodes[to]; n != nil && !c.cut[[2]string{from, to}] && !c.cut[[2]string{to, from}] && !c.noDial[[2]string{from, to}] {
		return n.r
	}
	return nil
}

// readIndex carries ReadIndex from one node to another.
func (c *cluster) readIndex(ctx context.Context, from, to string) (record.Position, error) {
	r := c.reach(from, to)
	if r == nil {
		return 0, errors.New("connection refused")
	}
	return r.ReadIndex(ctx)
}

// compare carries CompareHash from one node to another.
func (c *cluster) compare(from, to string, index, digest uint64) (bool, uint64, error) {
	r := c.reach(from, to)
	if r == nil {
		return false, 0, errors.New("connection refused")
	}
	return r.CompareHash(identity.NameOf(from), index, digest)
}

func (n *node) open() *replica.Replica {
	cfg := replica.Config{
		ID: n.id, FS: n.fs, Dir: "data", SegmentBytes: 1 << 20,
		Heartbeat: time.Second, FirstFormat: replica.Format,
		Dial: func(_ context.Context, id string) (net.Conn, error) {
			return n.c.dial(n.id, id)
		},
		ReadIndex: func(ctx context.Context, id string) (record.Position, error) { return n.c.readIndex(ctx, n.id, id) },
		Source:    peerSource{c: n.c, id: n.id},
	}
	cfg.Compare = func(_ context.Context, id string, index, digest uint64) (bool, uint64, error) {
		return n.c.compare(n.id, id, index, digest)
	}
	if testing.Verbose() {
		cfg.Logger = hclog.New(&hclog.LoggerOptions{Name: n.id, Level: hclog.Info, Output: n.c.t.Output()})
	}
	if n.c.conf != nil {
		n.c.conf(&cfg)
	}
	r, err := replica.Open(cfg)
	require.NoError(n.c.t, err)
	// With an old FirstFormat, the node stands in for an older release: it does not migrate, so a test can write old data.
	r.Topics().MinFormat = min(cfg.FirstFormat, replica.OldestFormat)
	if n.c.onOpen != nil {
		n.c.onOpen(n.id, r)
	}
	return r
}

func (n *node) start() {
	r := n.open()
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- r.Run(ctx) }()
	n.c.mu.Lock()
	n.r, n.cancel, n.ended = r, cancel, ended
	n.c.mu.Unlock()
}

// stop ends the replica as a kill does, and returns Run's error without checking it.
func (n *node) stop() error {
	r := n.detach()
	if r == nil {
		return nil
	}
	n.cancel()
	err := <-n.ended
	require.NoError(n.c.t, r.Close())
	// A failed require would leave the other nodes running.
	assert.Zero(n.c.t, r.RefusedPlans(), "only the second check has kept retention from deleting young records")
	return err
}

// losePower stops the node as a power loss does: data that was not synced may be lost.
func (n *node) losePower(seed uint64) {
	crashed := n.fs.Crash(seed) // while it still runs
	_ = n.stop()
	n.fs = crashed
}

func (c *cluster) close() {
	c.mu.Lock()
	var all []*node
	for _, n := range c.nodes {
		all = append(all, n)
	}
	c.mu.Unlock()
	for _, n := range all {
		_ = n.stop()
	}
}

// detach marks n as stopped and returns its replica, or nil if it has none. The caller closes the replica.
func (n *node) detach() *replica.Replica {
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	r := n.r
	n.r = nil
	return r
}

// up returns the nodes that run.
func (c *cluster) up() []*node {
	c.mu.Lock()
	defer c.mu.Unlock()
	var up []*node
	for _, n := range c.nodes {
		if n.r != nil {
			up = append(up, n)
		}
	}
	return up
}

// others returns the running nodes except n.
func (c *cluster) others(n *node) []*node {
	return without(c.up(), n)
}

// followers returns the running nodes besides the leader.
func (c *cluster) followers() []*node { return c.others(c.leader()) }

// without removes n from nodes and returns the rest.
func without(nodes []*node, n *node) []*node {
	return slices.DeleteFunc(nodes, func(x *node) bool { return x == n })
}

// leader waits until one of the running nodes leads.
func (c *cluster) leader() *node {
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	for {
		var waits []<-chan struct{}
		up := c.up()
		for _, n := range up {
			waits = append(waits, n.r.Changes())
			if v := n.r.View(); v.IsLeader {
				return n
			}
		}
		require.NoError(c.t, waitAny(ctx, waits), "no leader")
	}
}

// waitAny waits until one of the channels is closed.
func waitAny(ctx context.Context, chans []<-chan struct{}) error {
	ctx, cancel := context.WithCancel(ctx)
	woken, found := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for _, ch := range chans {
		wg.Go(func() {
			select {
			case <-ch:
				found()
			case <-woken.Done():
			}
		})
	}
	<-woken.Done()
	err := ctx.Err()
	cancel()
	found()
	wg.Wait()
	return err
}

// await waits until a node's View satisfies ok.
func (n *node) await(what string, ok func(replica.View) bool) {
	n.c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	for {
		ch := n.r.Changes()
		if ok(n.r.View()) {
			return
		}
		require.NoError(n.c.t, waitAny(ctx, []<-chan struct{}{ch}), what)
	}
}

// awaitNext waits until every record below the given position is visible on n.
func (n *node) awaitNext(off uint64) {
	n.c.t.Helper()
	if off == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	require.NoError(n.c.t, n.r.Log().Wait(ctx, off-1), "%s shows %d of %d", n.id, n.r.Log().Visible(), off)
}

// produce appends messages through the current leader. It retries with the same sequence until the outcome is
// known.
func (c *cluster) produce(p [16]byte, seq uint64, msgs ...string) replica.Result {
	c.t.Helper()
	b := replica.WithRecords(replica.Batch{Sequence: replica.Sequence{Producer: p, PrincipalHash: 1, FirstSeq: seq}, Count: uint32(len(msgs)), Timestamp: 1}, replica.Framed(msgs...))
	ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
	defer cancel()
	for {
		l := c.leader()
		pending, err := l.r.Submit(b)
		if err == nil {
			var res replica.Result
			res, err = pending.Wait(ctx)
			if err == nil {
				return res
			}
		}
		var notLeader *replica.NotLeaderError
		if !errors.As(err, &notLeader) && !errors.Is(err, apierr.OutcomeUnknown{}) && !errors.Is(err, apierr.Draining{}) {
			require.NoError(c.t, err)
		}
		time.Sleep(time.Millisecond) // virtual time stands still while a goroutine runs, and the next leader may need some
	}
}

// retainedFrom returns the position below which retention has deleted all records. Log.Lowest also rises by packing.
func (n *node) retainedFrom() uint64 { return uint64(n.r.Topics().View().Lowest) }

// read returns every record of a node from its lowest position on, from its packs and its log. It waits for packs that
// the node has yet to fetch.
func (n *node) read() (lowest uint64, msgs []string) {
	n.c.t.Helper()
	for deadline := time.Now().Add(testTimeout); ; time.Sleep(20 * time.Millisecond) {
		lowest, msgs, err := readRetained(n.c.t, n.r, 0, math.MaxInt)
		if !errors.Is(err, catalog.ErrRestoring) || time.Now().After(deadline) {
			require.NoError(n.c.t, err, n.id)
			return lowest, msgs
		}
	}
}

// readRetained returns the records of up to that many batches from a position on, and the position of the first. That is
// higher if retention has passed the wanted one. Any other hole is an error.
func readRetained(t testing.TB, r *replica.Replica, from uint64, batches int) (first uint64, msgs []string, _ error) {
	topics := r.Topics()
	first = max(from, uint64(topics.View().Lowest))
	end := r.Log().Visible()
	scanner := topics.Records.Scan(nil, record.Position(first), func(uint64) bool { return true })
	for at := first; at < end && batches > 0; batches-- {
		b, err := scanner.Peek(record.Position(end))
		if err != nil {
			return first, msgs, err
		}
		if b == nil || uint64(b.Position) > at {
			if uint64(topics.View().Lowest) > at {
				return readRetained(t, r, at, batches)
			}
			return first, msgs, fmt.Errorf("position %d is retained, and in no pack or segment", at)
		}
		values := recordsOf(t, commitlog.RecordBatch{Count: b.Count, Records: b.Records})
		msgs = append(msgs, values[at-uint64(b.Position):]...)
		at = uint64(b.PositionAfter())
		scanner.Advance()
	}
	return first, msgs, nil
}

func recordsOf(t testing.TB, b commitlog.RecordBatch) []string {
	msgs, ok := testutil.Records[string](b.Records)
	require.True(t, ok)
	require.Len(t, msgs, int(b.Count))
	return msgs
}

// eventually polls ok, for conditions that have no event to wait on.
func (c *cluster) eventually(ok func() bool, msg string, args ...any) {
	c.t.Helper()
	require.Eventually(c.t, ok, testTimeout, 2*time.Millisecond, append([]any{msg}, args...)...)
}

// awaitNext waits until every record below the given position is visible on all running nodes.
func (c *cluster) awaitNext(off uint64) {
	c.t.Helper()
	for _, n := range c.up() {
		n.awaitNext(off)
	}
}

// checkpoint makes each running node write a checkpoint once every record below the given position is visible on it.
func (c *cluster) checkpoint(off uint64) {
	c.t.Helper()
	for _, n := range c.up() {
		n.awaitNext(off)
		require.NoError(c.t, n.r.Checkpoint())
	}
}

// requireNumbered waits for count records on each running node, and fails unless they are numbered(0, count).
func (c *cluster) requireNumbered(count int) {
	c.t.Helper()
	for _, n := range c.up() {
		n.awaitNext(uint64(count))
		_, msgs := n.read()
		require.Equal(c.t, numbered(0, count), msgs, n.id)
	}
}

// requireNoLeader fails if a node leads. It is for times when all running nodes lack acknowledged records.
func (c *cluster) requireNoLeader() {
	c.t.Helper()
	for _, n := range c.up() {
		require.False(c.t, n.r.View().IsLeader, "%s leads without acknowledged records", n.id)
	}
}

// awaitEqual waits until all running nodes have applied the same entries and have equal states.
func (c *cluster) awaitEqual() {
	c.t.Helper()
	c.eventually(func() bool {
		want := c.leader().r.Stats()
		for _, n := range c.up() {
			s := n.r.Stats()
			if s.AppliedIndex != want.AppliedIndex {
				return false
			}
			if s.Hash != want.Hash || s.Next != want.Next || s.Lowest != want.Lowest {
				return false
			}
		}
		return true
	}, "state machines become equal")
}
