package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/serf/serf"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/net/dial"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// Config says how a member takes part in gossip and how it finds the others.
type Config struct {
	ID            string // the node id, unique in the cluster
	Role          Role
	BindAddr      string   // host:port; port 0 takes a free one
	AdvertiseAddr string   // host:port others use; empty: the bound one
	Label         string   // members with another label are ignored
	Key           []byte   // 16, 24 or 32 bytes; empty: not encrypted, for development only
	OtherKeys     [][]byte // also accepted, while the gossip keys are being changed
	KeyringPath   string   // file with the gossip keys after a rotation. It takes precedence over Key; empty: none
	RetryJoin     []string // Run joins each of these addresses until it has responded once
	SnapshotPath  string   // file that keeps the members for the next start; empty: none
	Tags          Tags     // the initial tags; see SetTags

	// TLS has this member's certificate for the nodes. A member changes its gossip keys only for a peer with the certificate of
	// a storage node. If it is nil, this member neither asks others for their keys nor responds to that.
	TLS *tlsconf.Source

	// ReadKeys returns the configured gossip keys as they are now. A member whose gossip key the others refuse tries them
	// (keyfile.go). If it is nil, only the keyring methods change the gossip keys.
	ReadKeys func() ([][]byte, error)

	// Names looks host names up, and gossip tells it the addresses of nodes. Close it after
	// gossip. If it is nil, memberlist looks names up, and a silent name server delays it.
	Names *dial.Names

	// Ask is called when other members know this member's id at a different address. It finds out which process is at
	// that address, and which of the two processes keeps running. It must return within seconds, or when ctx ends. If
	// it is nil, gossip assumes that no process is there.
	Ask func(ctx context.Context, c Claim) Answer
	// IsGone reports whether the storage node with this id will never come back, so that a change
	// of gossip keys need not wait for it. It must not block. If it is nil, every node may come back.
	IsGone func(id string) bool

	Logger     hclog.Logger          // nil: quiet
	Registerer prometheus.Registerer // nil: not exported
}

// ErrClosed is returned by calls after Close.
var ErrClosed = errors.New("gossip: closed")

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
	keyFile   *keyFile            // nil: the configured gossip keys are read only once

	keyringPath string          // as in Config
	tls         *tlsconf.Source // as in Config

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
	responded  map[string]bool // addresses of retryJoin that have responded; guarded by mu
	closed     bool            // guarded by mu; once it is true, nothing is added to g.worker
	closeErr   error           // what Close returns; set within closeOnce
	closeOnce  sync.Once       // the work of Close
	keysMu     sync.Mutex      // held while this member asks all others for their gossip keys, or changes them
	ringMu     sync.Mutex      // held during a change of ring and its file; taken after keysMu
	viewMu     sync.Mutex      // held by refresh, and by readdress until the new Serf has tried to join
	tagsMu     sync.Mutex      // held while g.wanted is read, changed and stored
	worker     sync.WaitGroup  // calls and goroutines that may block on the network; Add under mu while not closed
}

// switches are the settings of a Gossip that only tests change.
type switches struct {
	held <-chan struct{} // pump waits until it is closed; nil: it does not wait
}

// Open binds the address and begins to respond to gossip. It contacts no other member: Join does, and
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
	if err := checkSpace(cfg.Role, cfg.Tags); err != nil {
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
		id: cfg.ID, role: cfg.Role, retryJoin: slices.Clone(cfg.RetryJoin), responded: make(map[string]bool), snapshot: cfg.SnapshotPath, remembered: remembered,
		bound:   net.JoinHostPort(bind.IP.String(), strconv.Itoa(port)),
		ownName: ownName, seeds: seeds, switches: sw,
		ask: cfg.Ask, isGone: cfg.IsGone, keyringPath: cfg.KeyringPath, tls: cfg.TLS, moved: moved,
		log: logger, lines: lines, reg: cfg.Registerer, metrics: m, transport: tr, names: cfg.Names, ring: ring,
		events:   make(chan serf.Event, 512), // space for a burst while pump is not scheduled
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
	g.view.Store(&view{unreached: g.retryJoin, changed: make(chan struct{})})
	go g.pump() // joined by Close
	if err := g.startSerf(advertise); err != nil {
		close(g.stopPump)
		<-g.pumpDone
		m.unregister(cfg.Registerer)
		return nil, err
	}
	tr.receive(g.serveKeyCall)
	g.refresh()
	return g, nil
}

// Addr returns the host:port that gossip is bound to.
func (g *Gossip) Addr() string { return g.bound }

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
		// Stop the pump only after Serf, which would block on a full channel of events.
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
	// Add under mu, so that no work begins after Close has started to wait.
	g.worker.Add(1)
	return true
}
