package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/net/dial"
	"github.com/logd-io/logd/internal/wait"
)

// Config says how a member takes part in gossip and how it finds the others.
type Config struct {
	ID            string // the node id, unique in the cluster
	Role          Role
	BindAddr      string   // host:port; port 0 takes a free one
	AdvertiseAddr string   // host:port others use; empty: the bound one
	Label         string   // members with another label are ignored
	Key           []byte   // 16, 24 or 32 bytes; empty: not encrypted, for development only
	OtherKeys     [][]byte // also accepted, while the keys are being changed
	KeyringPath   string   // file with the keys that gossip changed. It takes precedence over Key; empty: none
	RetryJoin     []string // Run joins each of these addresses until it has answered once
	SnapshotPath  string   // file that keeps the members for the next start; empty: none
	Tags          Tags     // the initial tags; see SetTags

	// ReadKeys returns the configured keys as they are now. A member whose key the others refuse tries them
	// (keyfile.go). If it is nil, only the keyring methods change the keys.
	ReadKeys func() ([][]byte, error)

	// Names looks host names up, and gossip tells it the addresses of nodes. Close it after
	// gossip. If it is nil, memberlist looks names up, and a silent name server delays it.
	Names *dial.Names

	// Ask is called when other members know this member's id at a different address. It finds out which process is at
	// that address, and which of the two processes keeps running. It must return within seconds, or when ctx ends. If
	// it is nil, gossip assumes that no process is there.
	Ask func(ctx context.Context, c Claim) Answer
	// IsGone reports whether the storage node with this id will never come back, so that a change
	// of keys need not wait for it. It must not block. If it is nil, every node may come back.
	IsGone func(id string) bool

	Logger     hclog.Logger          // nil: quiet
	Registerer prometheus.Registerer // nil: not exported
}

// ErrClosed is returned by calls after Close.
var ErrClosed = errors.New("gossip: closed")

// ConflictError reports that this process ended because another process has the same id and keeps
// running.
type ConflictError struct {
	ID   string
	Addr string // where the other process answers
}

func (e *ConflictError) Error() string {
	return fmt.Sprintf("name conflict: another process is node %s, at %s, and keeps running. "+
		"If this data_dir is a copy, move it away and start with an empty one; if the node has moved here, stop the other process first. "+
		"In a cluster of one node, either directory may have records that the other lacks", e.ID, e.Addr)
}

// view is what Members, Unanswered and Changes return. It is immutable; changed is closed when
// the next view is in place.
type view struct {
	members    []Member
	unanswered []string // addresses of retryJoin that have not answered since Open
	changed    chan struct{}
}

// Gossip is this process's part in gossip. It is safe for concurrent use.
type Gossip struct {
	id        string
	role      Role
	seeds     string // the seedLine of the list at Open, to which the members trace back even after SetRetryJoin
	snapshot  string // file that keeps the members; empty: none
	moved     bool   // snapshot had this member at another address
	bound     string
	ownName   string // the advertised host, if it is a name
	log       hclog.Logger
	lines     *pacedWriter // passes the lines of Serf and memberlist to log
	reg       prometheus.Registerer
	metrics   *metrics
	current   atomic.Pointer[instance] // replaced when the address changes; see readdress.go
	configure func(tags map[string]string, addr hostPort) *serf.Config
	transport *transport
	names     *dial.Names         // nil: memberlist looks names up
	ring      *memberlist.Keyring // nil: not encrypted
	keyFile   *keyFile            // nil: the configured keys are read only once

	events   chan serf.Event // from Serf; see pump
	switches switches        // the zero value in production
	claimed  chan Claim      // capacity 1: another address that others know for this id; see moved.go
	resolved chan hostPort   // unbuffered: a new address of ownName
	ended    chan error      // capacity 1: why handleClaims has ended gossip
	ask      func(context.Context, Claim) Answer
	isGone   func(string) bool // as in Config
	dirty    chan struct{}     // one token: the members may differ from view
	retag    chan struct{}     // one token: g.wanted may differ from g.announced
	rejoin   chan struct{}     // one token: retryJoin has changed
	joining  chan struct{}     // holds a token during a join or Leave; see tryJoin
	closing  chan struct{}     // closed by Close
	stopPump chan struct{}     // closed when Serf has ended; ends pump
	pumpDone chan struct{}     // closed when pump has ended
	view     atomic.Pointer[view]
	wanted   atomic.Pointer[Tags]         // the tags to announce; the value is immutable
	refused  atomic.Pointer[ForeignError] // the newest member that was refused; nil: none

	mu         sync.Mutex
	retryJoin  []string        // replaced, never changed in place; guarded by mu
	remembered []string        // ip:port of the members before the current Serf; never changed in place; guarded by mu
	answered   map[string]bool // addresses of retryJoin that have answered; guarded by mu
	closed     bool            // guarded by mu; once it is true, nothing is added to g.worker
	closeErr   error           // what Close returns; set within closeOnce
	closeOnce  sync.Once       // the work of Close
	keysMu     sync.Mutex      // held during a change of the keys
	viewMu     sync.Mutex      // held by refresh, and by readdress until the new Serf has tried to join
	tagsMu     sync.Mutex      // held while g.wanted is read, changed and stored
	worker     sync.WaitGroup  // calls and goroutines that may block on the network; Add under mu while not closed
}

// switches are the settings of a Gossip that only tests change.
type switches struct {
	held <-chan struct{} // pump waits until it is closed; nil: it does not wait
}

// Open binds the address and begins to answer gossip. It contacts no other member: Join does, and
// Run, which also contacts the members in the snapshot.
func Open(cfg Config) (*Gossip, error) {
	g, err := open(cfg, switches{})
	if err != nil {
		return nil, fmt.Errorf("open gossip: %w", err)
	}
	return g, nil
}

// open is Open with the switches of a test.
func open(cfg Config, sw switches) (_ *Gossip, err error) {
	if cfg.ID == "" {
		return nil, errors.New("no id")
	}
	if len(cfg.Label) > memberlist.LabelMaxSize {
		return nil, fmt.Errorf("a label of %d bytes exceeds the limit of %d", len(cfg.Label), memberlist.LabelMaxSize)
	}
	if err := checkRoom(cfg.Role, cfg.Tags); err != nil {
		return nil, err
	}
	ownName := hostName(cfg.AdvertiseAddr)
	if err := cfg.resolveOwn(); err != nil {
		return nil, err
	}
	bind, err := resolve("bind address", cfg.BindAddr)
	if err != nil {
		return nil, err
	}
	logger := cfg.Logger
	if logger == nil {
		logger = hclog.NewNullLogger()
	}
	ring, err := openKeyring(cfg, logger)
	if err != nil {
		return nil, err
	}
	lines := newPacedWriter(logger.StandardWriter(&hclog.StandardLoggerOptions{InferLevels: true}))
	std := log.New(lines, "", 0)

	// Bind the address and try the snapshot first: Serf leaves goroutines behind when it fails to
	// start.
	tr, err := listen(bind.IP, bind.Port, std)
	if err != nil {
		return nil, fmt.Errorf("bind %s: %w", cfg.BindAddr, err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, tr.Shutdown())
		}
	}()
	port := portOf(tr.tcp)
	advertise, err := advertised(cmp.Or(cfg.AdvertiseAddr, cfg.BindAddr), port)
	if err != nil {
		return nil, err
	}
	seeds := seedLine(cfg.Role, cfg.RetryJoin)
	remembered, moved, err := openSnapshot(cfg.SnapshotPath, cfg.ID, advertise.String(), seeds, logger)
	if err != nil {
		return nil, err
	}
	m, err := newMetrics(cfg.Registerer)
	if err != nil {
		return nil, err
	}
	g := &Gossip{
		id: cfg.ID, role: cfg.Role, retryJoin: slices.Clone(cfg.RetryJoin), answered: make(map[string]bool), snapshot: cfg.SnapshotPath, remembered: remembered,
		bound:   net.JoinHostPort(bind.IP.String(), strconv.Itoa(port)),
		ownName: ownName, seeds: seeds, switches: sw,
		ask: cfg.Ask, isGone: cfg.IsGone, moved: moved,
		log: logger, lines: lines, reg: cfg.Registerer, metrics: m, transport: tr, names: cfg.Names, ring: ring,
		events:   make(chan serf.Event, 512), // room for a burst while pump is not scheduled
		dirty:    make(chan struct{}, 1),
		claimed:  make(chan Claim, 1),
		resolved: make(chan hostPort),
		ended:    make(chan error, 1),
		retag:    make(chan struct{}, 1),
		rejoin:   make(chan struct{}, 1),
		joining:  make(chan struct{}, 1),
		closing:  make(chan struct{}), stopPump: make(chan struct{}), pumpDone: make(chan struct{}),
	}
	g.keyFile = newKeyFile(g, cfg)
	g.wanted.Store(&cfg.Tags)
	g.configure = func(tags map[string]string, addr hostPort) *serf.Config {
		return g.serfConfig(cfg, tags, std, addr, port)
	}
	g.view.Store(&view{unanswered: g.retryJoin, changed: make(chan struct{})})
	go g.pump() // joined by Close
	if err := g.startSerf(advertise); err != nil {
		close(g.stopPump)
		<-g.pumpDone
		m.unregister(cfg.Registerer)
		return nil, err
	}
	g.refresh()
	return g, nil
}

// ExchangeInterval is how often a member exchanges its whole list with another over TCP. Above 32 members, each
// doubling adds that time once more. If UDP is blocked, news spreads only this way (watchUDP).
const ExchangeInterval = 10 * time.Second

// queryTimeout is how long a query, such as for the keys, waits for answers. Above nine members, each power of ten adds
// that time once more.
const queryTimeout = 2 * time.Second

// serfConfig returns Serf's LAN profile, with faster probes for nodes and slower gossip for proxies. Members learn of a
// node's change in about a fifth of a second, and of its failure in two to three seconds.
func (g *Gossip) serfConfig(cfg Config, tags map[string]string, std *log.Logger, adv hostPort, port int) *serf.Config {
	c := serf.DefaultConfig()
	c.NodeName = cfg.ID
	c.Tags = tags
	c.EventCh = g.events
	c.Logger, c.LogOutput = std, nil
	c.DisableCoordinates = true            // unused
	c.EnableNameConflictResolution = false // moved.go says why
	c.MinQueueDepth = 4096                 // queues grow with the cluster and drop nothing
	c.ReconnectInterval = 5 * time.Second
	c.ReconnectTimeout = 72 * time.Hour
	c.ReconnectTimeoutOverride = reconnectTimeout{}
	c.Merge = guard{g: g, ownAddr: adv.String()}

	ml := memberlist.DefaultLANConfig()
	ml.Transport = sharedTransport{g.transport}
	ml.Logger, ml.LogOutput = std, nil
	ml.BindPort = port // also the port of join addresses without one
	ml.AdvertiseAddr = adv.host
	ml.AdvertisePort = adv.port
	if cfg.Role == RoleProxy {
		// A proxy learns of changes from the nodes, so it probes rarely. But it accepts a node's new address only
		// after it has declared the old one dead, and if all nodes have moved, no member confirms its suspicions.
		// These settings keep failed probes and missing confirmations from lengthening its timeouts.
		ml.SuspicionMult = 3
		ml.SuspicionMaxTimeoutMult = 1
		ml.AwarenessMaxMultiplier = 1
		// Each tick wakes an idle proxy. With four to nine members, one tick is enough to send a message.
		ml.GossipInterval = 500 * time.Millisecond
		ml.RetransmitMult = ml.GossipNodes
		c.LeavePropagateDelay = 600 * time.Millisecond // three rounds of the nodes' gossip
	} else {
		// Each probe wakes two members. A suspicion lasts 1.5 s if another member confirms it, and 4.5 s otherwise.
		ml.ProbeInterval, ml.ProbeTimeout = 500*time.Millisecond, 200*time.Millisecond
		ml.SuspicionMult = 3
		ml.SuspicionMaxTimeoutMult = 3
		ml.AwarenessMaxMultiplier = 4
	}
	ml.PushPullInterval = ExchangeInterval
	// A dead member may come back at another address at once. Two processes with one id are told
	// apart in moved.go, not by the address.
	ml.DeadNodeReclaimTime = time.Millisecond
	ml.EnableCompression = false // it allocates 64 KiB for each packet; members read both forms
	ml.Label = cfg.Label
	ml.Keyring = g.ring
	c.KeyringFile = cfg.KeyringPath
	c.QueryTimeoutMult = int(queryTimeout / ml.GossipInterval)
	c.MemberlistConfig = ml
	return c
}

// Addr returns the host:port that gossip is bound to.
func (g *Gossip) Addr() string { return g.bound }

// Members returns all known members, this one included, sorted by id. The slice is shared and
// must not be changed. It follows changes only while Run runs.
func (g *Gossip) Members() []Member { return g.view.Load().members }

// Unanswered returns the configured addresses that have not answered since Open. For every address that has answered,
// Members already includes the members that it reported. The slice must not be changed.
func (g *Gossip) Unanswered() []string { return g.view.Load().unanswered }

// Changes returns a channel that is closed when Members or Unanswered change. Get the channel
// first, then call them.
func (g *Gossip) Changes() <-chan struct{} { return g.view.Load().changed }

// SetTags calls the given function to edit the tags that this member announces. It does not block: Run announces
// the newest result. Tags that are too long are logged, and the old ones stay.
func (g *Gossip) SetTags(change func(*Tags)) {
	g.tagsMu.Lock()
	defer g.tagsMu.Unlock()
	next := *g.wanted.Load()
	change(&next)
	if _, err := encodeTags(g.role, next); err != nil {
		g.log.Error("cannot encode the new gossip tags; this node keeps the old ones", "err", err)
		return
	}
	g.wanted.Store(&next)
	wait.Wake(g.retag)
}

// RetryJoin returns the addresses that Run joins. The slice must not be changed.
func (g *Gossip) RetryJoin() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.retryJoin
}

// SetRetryJoin replaces the addresses that Run joins. Known members stay. It does not block.
func (g *Gossip) SetRetryJoin(addrs []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if slices.Equal(addrs, g.retryJoin) {
		return
	}
	g.retryJoin = slices.Clone(addrs)
	maps.DeleteFunc(g.answered, func(addr string, _ bool) bool { return !slices.Contains(addrs, addr) })
	wait.Wake(g.rejoin)
	wait.Wake(g.dirty)
}

// rememberedAddrs returns the members from before the start, or the last change of address. The slice must not be changed.
func (g *Gossip) rememberedAddrs() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.remembered
}

// unanswered returns a new slice with the addresses of retryJoin that have not answered.
func (g *Gossip) unanswered() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(g.retryJoin), func(addr string) bool { return g.answered[addr] })
}

// Join contacts members and returns how many answered. The error is nil if at least one did. Join
// blocks for up to ten seconds per address.
func (g *Gossip) Join(addrs []string) (int, error) {
	if !g.beginWork() {
		return 0, ErrClosed
	}
	defer g.worker.Done()
	n, err := g.tryJoin(addrs)
	if err != nil {
		return n, fmt.Errorf("join gossip: %w", err)
	}
	return n, nil
}

// tryJoin contacts members, one join at a time. It must not overlap with Leave: if a join ended
// after Leave, the others would believe that this member had come back, and then that it had
// failed.
func (g *Gossip) tryJoin(addrs []string) (int, error) {
	select {
	case g.joining <- struct{}{}:
		defer func() { <-g.joining }()
	case <-g.closing:
		return 0, ErrClosed
	}
	addrs, err := g.resolveAll(addrs)
	if err != nil {
		return 0, err
	}
	defer g.hedge(addrs)()
	return g.serf().Join(addrs, true)
}

// leaveJoinTimeout is how long Leave waits before it ends a join in progress. A join that reaches a
// member takes less.
const leaveJoinTimeout = 2 * time.Second

// Leave tells the others that this member leaves permanently, and blocks for a few seconds until the
// news has spread. A node that only restarts must not call it. Close comes after Leave.
func (g *Gossip) Leave() error {
	if !g.beginWork() {
		return ErrClosed
	}
	defer g.worker.Done()
	timer := time.NewTimer(leaveJoinTimeout)
	defer timer.Stop()
	select {
	case g.joining <- struct{}{}:
	case <-timer.C:
		g.transport.endDials()
		g.joining <- struct{}{}
	}
	defer func() { <-g.joining }()
	if err := g.serf().Leave(); err != nil {
		return fmt.Errorf("leave gossip: %w", err)
	}
	return nil
}

// Forget makes all members treat a failed member as one that left: they stop trying to reach it,
// and no longer count it as missing. If it is alive after all, it appears again. Forget blocks
// for seconds, until the news has spread.
func (g *Gossip) Forget(id string) error {
	if !g.beginWork() {
		return ErrClosed
	}
	defer g.worker.Done()
	if err := g.serf().RemoveFailedNode(id); err != nil {
		return fmt.Errorf("forget %s in gossip: %w", id, err)
	}
	return nil
}

// Close ends gossip without leaving, so that the others will see this member as failed. It waits
// for a Leave in progress and for all goroutines of this package. Serf's own goroutines end
// within its probe interval.
func (g *Gossip) Close() error {
	g.closeOnce.Do(func() {
		g.mu.Lock()
		g.closed = true
		g.mu.Unlock()
		close(g.closing)
		g.lines.end()     // Serf logs errors about closed sockets until it has ended
		g.transport.end() // ends a Join in progress
		g.worker.Wait()
		if err := g.shutdown(); err != nil {
			g.closeErr = fmt.Errorf("close gossip: %w", err)
		}
		close(g.stopPump)
		<-g.pumpDone
		g.metrics.unregister(g.reg)
	})
	return g.closeErr
}

// shutdown closes the sockets and ends Serf. It may be called again.
func (g *Gossip) shutdown() error {
	return errors.Join(g.transport.Shutdown(), g.serf().Shutdown())
}

// beginWork counts a call that may block on the network, so that Close waits for it. The caller ends
// it with worker.Done. After Close, beginWork returns false and counts nothing.
func (g *Gossip) beginWork() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}
	g.worker.Add(1)
	return true
}

// pump continuously drains Serf's events. Serf sends them while it holds its member lock, and blocks when the channel
// is full. So pump must never call a method that takes that lock, such as Serf.Members. It treats an event only as a
// signal that something changed.
func (g *Gossip) pump() {
	defer close(g.pumpDone)
	if g.switches.held != nil {
		<-g.switches.held
	}
	for {
		select {
		case <-g.events:
			wait.Wake(g.dirty)
		case <-g.stopPump:
			for {
				select {
				case <-g.events:
				default:
					return
				}
			}
		}
	}
}

// refresh publishes the members that Serf knows, if they changed.
func (g *Gossip) refresh() {
	if !g.viewMu.TryLock() {
		return // readdress asks for a refresh when it is done
	}
	defer g.viewMu.Unlock()
	// Read g.answered before the members, so that the list includes every member that an answered address reported.
	unanswered := g.unanswered()
	known := g.serf().Members()
	members := make([]Member, 0, len(known))
	for _, m := range known {
		if x, err := memberOf(m); err == nil { // guard has already reported members with invalid tags
			members = append(members, x)
		}
	}
	sortMembers(members)
	g.hintAddresses(members)
	old := g.view.Load()
	if slices.Equal(old.members, members) && slices.Equal(old.unanswered, unanswered) {
		return
	}
	g.view.Store(&view{members: members, unanswered: unanswered, changed: make(chan struct{})})
	g.metrics.setMembers(members)
	close(old.changed)
}

// isAliveAt reports whether a live member has that gossip address.
func (g *Gossip) isAliveAt(addr string) bool {
	return slices.ContainsFunc(g.serf().Members(), func(m serf.Member) bool {
		return m.Status == serf.StatusAlive && gossipAddr(&m) == addr
	})
}

// hasLiveOthers reports whether another member is alive.
func (g *Gossip) hasLiveOthers() bool {
	return slices.ContainsFunc(g.serf().Members(), func(m serf.Member) bool {
		return m.Name != g.id && m.Status == serf.StatusAlive
	})
}

// hasLiveNode reports whether a storage node other than this member is alive.
func (g *Gossip) hasLiveNode() bool {
	return slices.ContainsFunc(g.serf().Members(), func(m serf.Member) bool {
		return m.Name != g.id && m.Status == serf.StatusAlive && Role(m.Tags[tagRole]) == RoleStorage
	})
}
