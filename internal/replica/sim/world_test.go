package sim

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/probe"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
)

const simCluster = "5f0e0d0c-0b0a-4908-8706-050403020100"

// simOptions configure a simulation.
type simOptions struct {
	seed          uint64
	length        time.Duration  // how long faults are injected, in virtual time
	configureHost func(*simHost) // called for each host, before it starts
	trace         *traceFile     // nil: a new one

	script func(*world) // if set, it replaces the clients and the faults
	voters int          // 0: the seed decides

	rollbacks  bool // nodes come back on older disks, and nothing else goes wrong
	restores   bool // with rollbacks: each stops all nodes, and restores one whole machine
	stalls     bool // leaders stall, and nothing else goes wrong
	slowNodes  bool // nodes are starved of CPU or have slow disks, and may crash while a slow leader hands over
	failovers  bool // with consumers: queues are busy, leaders change often, and nothing else goes wrong
	crowded    bool // like failovers, but the jobs exceed the cluster's size
	gaps       bool // all topics jump at times; not with partitions or transactions
	packs      bool // records live long, and faults aim at packs
	consumers  bool // clients use cursors and queues too
	bucket     bool // with packs: nodes evict to a bucket that has faults
	keys       bool // topics have keys
	partitions bool // further clients use topics with several partitions, some of them as Kafka's producers
	oldLogs    bool // the nodes begin on logs of format 1, and crash around the switch

	compression  bool // topics switch compression on and off, and some parts are large enough for it
	transactions bool // further clients are transactional producers
	readReplica  bool // a read replica joins where members change, and suffers the faults of any node

	maxAppendBytes int // lowers raftnet.Options.MaxBytes, whose default these small records never reach
}

// retainSize returns the nodes' limit on the size of the whole log, or 0.
func (o simOptions) retainSize() int64 {
	switch {
	case o.crowded:
		return crowdedSize
	case o.packs && o.seed%4 == 3:
		return 48 << 10
	}
	return 0
}

// firstFormat lets every third seed begin in format 6, unless it has a script or is crowded.
func (o simOptions) firstFormat() int {
	if o.script == nil && !o.crowded && o.seed%31%3 == 1 {
		return entry.Format6
	}
	return entry.NewestFormat
}

// hasKeys reports whether any topic gets keys.
func (o simOptions) hasKeys() bool { return o.keys || o.partitions || o.transactions }

// world is one simulated cluster. Everything in it runs in one bubble of
// testing/synctest.
type world struct {
	opt    simOptions
	o      *oracle
	net    *simNet
	bucket *buckettest.Memory
	rng    *rand.Rand // for the goroutine that creates the world
	stop   chan struct{}
	wg     sync.WaitGroup // clients, fault injectors, administrators
	reaped sync.WaitGroup // incarnations that died

	streams      uint64      // how many random sources world.spawn has created
	holdsReplays atomic.Bool // world.replayRPCs sends nothing

	oldRecords    uint64       // how many records all old logs have
	switchCrashes atomic.Int64 // how many more nodes crash when they store the switch

	heartbeat     time.Duration
	commitTimeout time.Duration

	mu    sync.Mutex
	hosts map[string]*simHost // by id; includes hosts that are away; guarded by mu
	ids   []string            // oldest first; guarded by mu
}

// simHost is a node's machine. It holds the state that survives the node's death.
type simHost struct {
	w       *world
	id      string
	created time.Time
	rng     *rand.Rand
	skew    time.Duration // of its batches' timestamps, as under a leader without the guarded time
	wrongBy atomic.Int64  // how far its clock is ahead

	segment, cache     int64
	checkpoint         uint64
	syncTime, flushAge time.Duration

	cpu          simCPU
	keepsLeading atomic.Bool // its setting keep_slow_leader

	limits replica.TopicLimits // in its configuration

	leaving atomic.Bool // the node may find itself removed, in this incarnation or a later one

	// Guarded by world.mu.
	mem       *memfs.FS // its disk, while it is down
	node      *simNode  // nil while it is down
	downSince time.Time // when it went down
	starting  bool
}

// simNode is one incarnation of a node: its process from a start until it dies.
type simNode struct {
	id               string
	host             *simHost
	r                *replica.Replica
	committedAtStart uint64 // how many records were committed when it started
	disk             *simDisk
	alive            atomic.Bool // cleared, under the oracle's lock, when it dies
	faulty           atomic.Bool // its disk was made to fail: it may stop
	cancel           context.CancelFunc
	ended            chan struct{}

	cpuUsed   time.Duration // until cpuReadAt; only the replica's calls of cpuUsage use both
	cpuReadAt time.Time

	metrics    nodeMetrics
	store      atomic.Pointer[raftstore.Store] // nil until Raft has started
	lastEngine atomic.Pointer[probe.Engine]
}

func newWorld(opt simOptions) *world {
	rng := rand.New(rand.NewPCG(opt.seed, 0))
	w := &world{opt: opt, bucket: buckettest.New("s3://sim/logd"), rng: rng, stop: make(chan struct{}), hosts: map[string]*simHost{}}
	w.o = newOracle(newSimModel(5+rng.IntN(8), 16+rng.IntN(64)))
	w.o.file = opt.trace
	w.net = newSimNet(rand.New(rand.NewPCG(opt.seed, 1)))
	w.heartbeat = []time.Duration{300, 300, 500, 1000}[rng.IntN(4)] * time.Millisecond
	w.commitTimeout = []time.Duration{0, 0, 5, 50}[rng.IntN(4)] * time.Millisecond // 0: as in production
	w.traceSettings()
	return w
}

func simID(name int, incarnation uint64) string { return fmt.Sprintf("n%d.%08x", name, incarnation) }

// add makes a machine with an empty disk.
func (w *world) add(id string) *simHost {
	w.mu.Lock()
	defer w.mu.Unlock()
	rng := rand.New(rand.NewPCG(w.opt.seed, uint64(100+len(w.ids))))
	h := &simHost{
		w: w, id: id, created: time.Now(), rng: rng, mem: memfs.New(),
		segment: 1024 << rng.IntN(4), cache: 512 << rng.IntN(6), checkpoint: 6 << rng.IntN(5),
		syncTime: time.Duration(100+rng.IntN(2000)) * time.Microsecond,
		skew:     time.Duration(rng.IntN(7200)-3600) * time.Second,
		limits:   tinyLimits(rng, uint32(3+len(w.ids)%2)),
	}
	h.flushAge = 2 * time.Second << rng.IntN(3)
	if w.opt.packs { // many small runs, which merges join
		h.flushAge, h.segment, h.skew = time.Millisecond, 1024<<rng.IntN(2), 0
		if w.opt.hasKeys() { // a merge limits its key file to a few segments
			h.segment *= 4
		}
	}
	if w.opt.consumers {
		h.limits.Max += 2 // simJobs and its dead letters
	}
	if w.opt.crowded { // the run needs both queues, and more rows than fit into the size
		h.limits.Queues, h.limits.Share.Queues, h.limits.Jobs = 2, 2, 1000
	}
	if w.opt.partitions { // a few less than the clients ask for, so that some growths are refused
		h.limits.Max += 2*simMaxPartitions - 1
		h.limits.Cursors += 2*simMaxPartitions - 1
	}
	if w.opt.transactions {
		h.limits.Max += uint32(len(simLedgers))
		h.limits.Cursors++ // simRelay
	}
	if w.opt.configureHost != nil {
		w.opt.configureHost(h)
	}
	h.traceSettings()
	w.hosts[id] = h
	w.ids = append(w.ids, id)
	return h
}

// all returns the machines in the order in which they were added.
func (w *world) all() (hosts []*simHost) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range w.ids {
		hosts = append(hosts, w.hosts[id])
	}
	return hosts
}

// up returns the nodes that run.
func (w *world) up() (nodes []*simNode) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range w.ids {
		if n := w.hosts[id].node; n != nil {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

func (w *world) running(h *simHost) *simNode {
	w.mu.Lock()
	defer w.mu.Unlock()
	return h.node
}

// start begins a new incarnation of a node, from the data on its disk.
func (h *simHost) start() {
	w := h.w
	if w.running(h) != nil || w.o.hasFailed() {
		return
	}
	n := &simNode{id: h.id, host: h, cpuReadAt: time.Now(), ended: make(chan struct{})}
	w.mu.Lock()
	mem, busy := h.mem, h.starting || h.node != nil
	h.starting = h.starting || !busy
	n.disk = newSimDisk(mem, rand.New(rand.NewPCG(h.rng.Uint64(), 3)), h.syncTime)
	n.disk.onRemove = func(path string) { w.o.checkRemoval(n, path) }
	w.mu.Unlock()
	if busy { // another goroutine is starting it, or has done so
		return
	}
	defer func() {
		w.mu.Lock()
		h.starting = false
		w.mu.Unlock()
	}()
	r, err := replica.Open(replica.Config{
		ID: h.id, FS: n.disk.fs, Dir: "data", SegmentBytes: h.segment, CacheBytes: h.cache, ZeroAheadBytes: h.segment / 2,
		Heartbeat: w.heartbeat, CheckpointEntries: h.checkpoint, Logger: w.o.file.logger(h.id), AnnounceInterval: 3 * time.Second,
		FirstFormat: w.opt.firstFormat(), TopicLimits: h.limits, FlushAge: h.flushAge, Reserve: simReserve, Bucket: w.bucketOf(n),
		Clock: h.wall, ClockOf: w.clockOf, Registerer: &n.metrics,
		CPU: n.cpuUsage, KeepsSlowLeader: h.keepsLeading.Load,
		Dial:      func(ctx context.Context, id string) (net.Conn, error) { return w.net.dial(ctx, n, id) },
		ReadIndex: func(ctx context.Context, id string) (record.Position, error) { return w.net.readIndex(ctx, n, id) },
	})
	if err != nil {
		w.o.violate("opens", "%s: %v", h.id, err)
		return
	}
	if size := w.opt.retainSize(); size > 0 {
		r.Retain(replica.Retain{Bytes: size})
		w.o.logEvent(h.id, "has a retain.size of", uint64(size))
	}
	n.r = r
	r.SetProbe(h.probe(n))
	n.committedAtStart = w.o.committed()
	n.alive.Store(true)
	ctx, cancel := context.WithCancel(context.Background())
	n.cancel = cancel
	w.mu.Lock()
	h.node = n
	w.mu.Unlock()
	w.net.mu.Lock()
	w.net.accept[h.id] = n
	w.net.mu.Unlock()
	w.reaped.Go(n.watchStorage)
	w.reaped.Add(1)
	go func() {
		defer w.reaped.Done()
		err := r.Run(ctx)
		w.o.checkStopped(n, err)
		close(n.ended)
		h.die(n, n.disk.mem.Kill) // unless it was killed, the process has exited
		_ = r.Close()             // on a disk that is gone
	}()
}

// die ends an incarnation of a node, unless it has already ended. The callback returns the disk contents that survive.
func (h *simHost) die(n *simNode, survivingDisk func() *memfs.FS) bool {
	w := h.w
	w.o.mu.Lock()
	first := n.alive.CompareAndSwap(true, false)
	w.o.mu.Unlock()
	if !first {
		return false
	}
	mem := survivingDisk()
	n.disk.die()
	w.net.drop(n)
	n.cancel()
	w.mu.Lock()
	h.mem, h.node, h.downSince = mem, nil, time.Now()
	w.mu.Unlock()
	return true
}

// kill is kill -9: the page cache stays.
func (h *simHost) kill() {
	if n := h.w.running(h); n != nil && h.die(n, n.disk.mem.Kill) {
		h.w.o.logEvent(h.id, "is killed")
		h.w.o.count(func(c *counts) { c.Kills++ })
	}
}

// losePower simulates a power loss.
func (h *simHost) losePower(seed uint64) {
	if n := h.w.running(h); n != nil && h.die(n, func() *memfs.FS { return n.disk.mem.Crash(seed) }) {
		h.w.o.logEvent(h.id, "loses power")
		h.w.o.count(func(c *counts) { c.Crashes++ })
	}
}

func (o *oracle) count(f func(*counts)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	f(&o.counts)
}

// leads reports whether the node believes that it leads, and its server would let clients in.
func (n *simNode) leads() bool {
	return n.r.View().State == replica.StateLeader && n.r.Topics().Format() >= replica.OldestFormat
}

// leader returns a node that believes it leads, or nil if there is none.
func (w *world) leader() *simNode {
	for _, n := range w.up() {
		if n.alive.Load() && n.leads() {
			return n
		}
	}
	return nil
}

// members returns the newest committed configuration.
func (w *world) members() (voters, others []string) {
	w.o.mu.Lock()
	defer w.o.mu.Unlock()
	for _, s := range w.o.config.Servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, string(s.ID))
		} else {
			others = append(others, string(s.ID))
		}
	}
	return voters, others
}

// pause waits for d, and reports false if the simulation stops first.
func (w *world) pause(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-w.stop:
	case <-w.o.stop:
	}
	return false
}

// boot makes a cluster of n nodes.
func (w *world) boot(n int) {
	var ids []string
	for i := range n {
		ids = append(ids, simID(i+1, 1))
	}
	for _, id := range ids {
		w.add(id)
		w.o.mu.Lock()
		w.o.config.Servers = append(w.o.config.Servers, raft.Server{ID: raft.ServerID(id)})
		w.o.mu.Unlock()
	}
	if w.opt.oldLogs {
		w.writeOldLogs()
		w.playSwitch()
		return
	}
	if w.opt.firstFormat() < entry.NewestFormat {
		w.spawn(w.upgradeLater)
	}
	for _, h := range w.all() {
		h.start()
	}
	for i, h := range w.all() {
		node := w.running(h)
		if node == nil {
			return
		}
		var err error
		if i == 0 {
			err = node.r.Bootstrap(context.Background(), simCluster, ids)
		} else {
			err = node.r.Bind(simCluster)
		}
		if err != nil {
			w.o.violate("opens", "%s: %v", h.id, err)
		}
	}
}

// simResult is the outcome of a simulation.
type simResult struct {
	found   *violation
	tail    string
	trace   string // the path of the trace file, which only a failure leaves
	virtual time.Duration
	counts  counts
}

// simulate runs one seed. It causes faults for a while, and then checks that the cluster recovers.
func simulate(t *testing.T, opt simOptions) (res simResult) {
	if opt.trace == nil {
		opt.trace = newTraceFile(t, opt.seed)
	}
	inBubble(t, func() {
		opt.trace.begin = time.Now()
		begin := time.Now()
		w := newWorld(opt)
		voters := 3
		if opt.rollbacks && opt.seed%2 == 1 {
			voters = 5
		}
		w.boot(cmp.Or(opt.voters, voters))
		w.spawn(w.readWhileRecordsMove)
		if opt.partitions {
			w.startPartitionClients()
		}
		if opt.compression {
			w.spawn(w.switchCompression)
		}
		if opt.transactions {
			w.startTransactionClients()
		}
		if opt.gaps {
			w.spawn(w.leaveGaps)
		}
		switch {
		case opt.script != nil:
			opt.script(w)
		case opt.slowNodes:
			w.playSlowNodes()
		case opt.packs:
			w.playPacks()
		case opt.rollbacks:
			w.playRollbacks()
		case opt.crowded:
			w.playCrowding()
		case opt.failovers:
			w.playFailovers()
		case opt.stalls:
			w.playStalls()
		default:
			w.play()
		}
		if opt.partitions {
			w.awaitPartitionEvents()
		}
		if opt.compression {
			w.awaitCompressionEvents()
		}
		if opt.transactions {
			w.awaitTransactionEvents()
		}
		if opt.gaps {
			w.awaitGaps()
		}
		close(w.stop)
		w.wg.Wait()
		w.settle()
		w.traceNodes()
		for _, h := range w.all() {
			if n := w.running(h); n != nil {
				h.die(n, n.disk.mem.Kill)
			}
		}
		w.reaped.Wait()
		time.Sleep(30 * time.Second) // wait for the goroutines of a Raft that stopped by itself
		res.virtual = time.Since(begin)
		res.counts, res.found = w.o.counts, w.o.found
		res.counts.Ghosts, res.counts.EvictedIDs = w.net.counts.replays, w.o.model.evictedIDs
		res.counts.RefusedLeases = w.o.model.refusedLeases
		if res.found != nil {
			res.tail = w.o.tail(400)
		}
	})
	res.trace = opt.trace.finish(t, res.found)
	return res
}
