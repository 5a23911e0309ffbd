package agent

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/net/dial"
	"github.com/logd-io/logd/internal/net/lookup"
	"github.com/logd-io/logd/internal/observe/adminpage"
	"github.com/logd-io/logd/internal/observe/events"
	"github.com/logd-io/logd/internal/settings/reload"
	"github.com/logd-io/logd/pkg/authz"
	"github.com/logd-io/logd/pkg/autopilot"
	"github.com/logd-io/logd/pkg/bootstrap"
	"github.com/logd-io/logd/pkg/certwatch"
	"github.com/logd-io/logd/pkg/membership"
	"github.com/logd-io/logd/pkg/registrar"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/replica/retention"
	"github.com/logd-io/logd/pkg/server"
	"github.com/logd-io/logd/pkg/telemetry"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/pkg/vfs"
)

// Deps holds what an agent takes from its environment. The zero value is right for a process that
// runs only this agent.
type Deps struct {
	Logger   hclog.Logger         // nil: quiet
	Registry *prometheus.Registry // nil: the agent makes one
	Version  string
	Tracing  *telemetry.Tracing // nil: no tracing. The agent closes it
	FS       vfs.FS             // nil: the operating system's
	// Listen and Dial are the network of RPC and Raft; nil: the operating system's. Gossip and
	// the admin server do not use them.
	Listen func(network, address string) (net.Listener, error)
	// Dial gets an IP address: the agent has looked the name up.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Nameserver connects to a name server; nil: the operating system does.
	Nameserver func(ctx context.Context, network, address string) (net.Conn, error)
	Clock      func() time.Time // the time of records; nil: the system's
	// Load reads the configuration again, for POST /api/reload; nil: there is no such route.
	Load func() (config.Node, error)
}

// Agent is one storage node.
type Agent struct {
	cfg       config.Node
	deps      Deps
	logger    hclog.Logger
	id        string
	processID string // random; distinguishes this process from others with the same id
	hold      *hold  // this process's claim to the id
	tls       *tlsconf.Source
	certs     *certwatch.Watcher // reloads tls
	conns     *openConns
	authz     *authz.Authorizer

	names     *dial.Names
	replica   *replica.Replica
	boot      *bootstrap.Bootstrap
	promises  *bootstrap.Store
	gossip    *membership.Gossip
	book      *addressBook
	server    *server.Server
	readers   server.Readers
	listener  net.Listener
	admin     *telemetry.Admin
	page      *adminpage.Page
	topics    *adminpage.Topics
	consumers *surveyor
	events    *events.Log
	began     time.Time
	pilot     *autopilot.Pilot
	registrar *registrar.Registrar // nil without a register block
	calls     *telemetry.Calls     // metrics of the calls to other nodes
	leader    leaderConn
	addrs     Addrs

	reloading sync.Mutex // held during Reload
	reloader  *reload.Reloader
	live      atomic.Pointer[config.Node] // cfg with all reloaded changes; replaced only by Reload
	redeclare chan struct{}               // one token: a.live or a.reports has changed; received only by declare

	retention atomic.Pointer[retention.Settings] // the retention settings in a.live
	reports   retention.Reports                  // the other nodes' retention settings, while this one leads

	declareFailure atomic.Pointer[string]     // why this leader cannot apply a topic block; nil: it can
	usage          atomic.Pointer[topicUsage] // the observer's last measurement

	waitReason    atomic.Pointer[string] // what a node without a cluster waits for
	readiness     chan struct{}          // one token: NotReady may have changed; received only by Follow
	removalReason atomic.Pointer[string] // why the cluster refuses this node as removed; nil: it does not

	replaced chan error // capacity 1: the files in data_dir are not the files that this node opened

	closers closerStack // what Open acquired; Close releases it in reverse order

	mu     sync.Mutex
	cancel context.CancelFunc // ends Run; guarded by mu
	ended  chan struct{}      // closed when Run has returned; guarded by mu, nil before Run
	closed bool               // guarded by mu
}

// Open acquires everything that a node needs: its data directory, ports, stores and certificates.
// It serves nothing before Run. Its error names what it could not acquire.
func Open(cfg config.Node, deps Deps) (_ *Agent, err error) {
	setDefaults(&deps)
	a := &Agent{
		cfg: cfg, deps: deps, logger: deps.Logger, processID: rand.Text(),
		readiness: make(chan struct{}, 1), redeclare: make(chan struct{}, 1), replaced: make(chan error, 1),
		events: events.New(), began: time.Now(),
	}
	a.live.Store(&cfg)
	a.usage.Store(&topicUsage{})
	a.retention.Store(retentionOf(&a.cfg))
	a.hold = &hold{process: a.processID, measure: a.currentHold}
	a.closers.push(deps.Tracing) // released last, so that the shutdown is traced
	defer func() {
		if err != nil {
			err = errors.Join(err, a.closers.Close())
		}
	}()
	for _, step := range []func() error{
		a.openCertificate, a.openDir, a.openIdentity, a.openACL, a.openNames, a.openListener, a.openReplica, a.openPromises,
		a.openGossip, a.openBootstrap, a.openServer, a.openRegister, a.openAutopilot, a.openAdmin, a.openReload, a.writeAddrs,
	} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	return a, nil
}

func setDefaults(d *Deps) {
	if d.Logger == nil {
		d.Logger = hclog.NewNullLogger()
	}
	if d.Registry == nil {
		d.Registry = prometheus.NewRegistry()
	}
	if d.FS == nil {
		d.FS = vfs.OS{}
	}
	if d.Clock == nil {
		d.Clock = time.Now
	}
	if d.Listen == nil {
		d.Listen = net.Listen
	}
}

// openNames prepares the connections to other nodes and to ZooKeeper.
func (a *Agent) openNames() (err error) {
	a.names, err = dial.New(dial.Config{
		Resolver: &lookup.Resolver{Nameserver: a.deps.Nameserver}, Connect: a.deps.Dial, Registerer: a.deps.Registry,
	})
	if err != nil {
		return err
	}
	a.closers.push(a.names)
	a.conns = &openConns{connect: a.connect, conns: map[string]*openConn{}}
	a.closers.push(a.conns)
	return nil
}

// openCertificate comes first, so that a configuration with missing files creates no data
// directory.
func (a *Agent) openCertificate() error {
	src, found := certificate(&a.cfg)
	a.tls = src
	return found.Err()
}

// openIdentity takes this node's identity from its certificate, because other nodes trust only the certificate.
func (a *Agent) openIdentity() (err error) {
	src := a.tls
	a.certs, err = certwatch.New(certwatch.Config{
		Source: src, Setting: "tls", Logger: a.logger.Named("tls"), Registerer: a.deps.Registry, Events: a.events,
	})
	if err != nil {
		return err
	}
	if err := a.loadID(src.Identity().Name); err != nil {
		return fmt.Errorf("data_dir %s: %w", a.cfg.DataDir, err)
	}
	return nil
}

func (a *Agent) openACL() (err error) {
	a.authz, err = authz.Open(authz.Options{
		Files:      authz.Files{Model: a.cfg.ACL.Model, Policy: a.cfg.ACL.Policy},
		Logger:     a.logger.Named("acl"),
		Registerer: a.deps.Registry,
	})
	if err != nil {
		return fmt.Errorf("acl: %w", err)
	}
	return nil
}

func (a *Agent) openReplica() (err error) {
	dir := a.raftDir()
	if err := errors.Join(a.checkLogExists(dir), a.repairClusterID()); err != nil {
		return err
	}
	a.book, err = openAddressBook(a.deps.FS, filepath.Join(a.cfg.DataDir, peersFile), a.logger)
	if err != nil {
		return err
	}
	a.replica, err = replica.Open(replica.Config{
		ID: a.id, FS: a.deps.FS, Dir: dir,
		Heartbeat:        a.cfg.Raft.HeartbeatTimeout,
		MaxInFlightBytes: int64(a.cfg.Log.MaxInFlight),
		SegmentBytes:     int64(a.cfg.Log.SegmentSize),
		ZeroAheadBytes:   vfs.ZeroAheadBytes(a.cfg.DataDir),
		CacheBytes:       int64(a.cfg.Log.CacheSize),
		Reserve:          int64(a.cfg.Log.Reserve),
		AnnounceInterval: announceInterval(a.cfg.Raft.AnnounceInterval),
		Compare:          a.compare,
		ReadIndex:        a.readIndex,
		Retain:           retain(a.cfg.Retain),
		AgreedRetain:     func() replica.Retain { return a.agreement().Limits() },
		OutdatedAges:     a.outdatedAges,
		TopicLimits:      topicLimits(a.cfg.Topics),
		FormatOf:         a.formatOf,
		Witnesses:        a.witnesses,
		HasReaders:       a.readers.HasAny,
		Clock:            a.deps.Clock,
		Dial:             a.dialRaft,
		Source:           repairSource{a},
		ScrubRate:        int64(a.cfg.Log.ScrubRate),
		Logger:           a.logger.Named("replica"),
		Registerer:       a.deps.Registry,
	})
	if err != nil {
		return fmt.Errorf("open the log in %s: %w", dir, err)
	}
	a.closers.push(a.replica)
	return nil
}

// checkLogExists fails if the node has run before and has lost its log. Under its old id, it would still count as a
// node that has all acknowledged records.
func (a *Agent) checkLogExists(dir string) error {
	_, err := a.deps.FS.Stat(dir)
	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	switch _, err := a.deps.FS.Stat(filepath.Join(a.cfg.DataDir, addrsFile)); {
	case err == nil:
		return fmt.Errorf("data_dir %s belongs to node %s, but its log in %s is gone: bring it back, or remove all of data_dir to make this a new node",
			a.cfg.DataDir, a.id, dir)
	case errors.Is(err, fs.ErrNotExist):
		return nil // this node is new
	default:
		return err
	}
}

func (a *Agent) openServer() (err error) {
	if err := a.openMetrics(); err != nil {
		return err
	}
	a.closers.push(&a.leader) // used by the server
	a.server, err = server.New(server.Config{
		NodeID:               a.id,
		Version:              a.deps.Version,
		Zone:                 a.cfg.Zone,
		Process:              a.processID,
		Retention:            a.reportRetention,
		Hold:                 a.hold.report,
		Replica:              submitter{a.replica},
		Log:                  a.replica.Log(),
		Readers:              &a.readers,
		DeclaredTopic:        a.declaredTopic,
		Promises:             a.boot,
		Keyring:              keyring{a.gossip},
		TLS:                  a.tls,
		Authz:                a.authz,
		Addresses:            a.address,
		ReadIndex:            a.readPoint,
		Autopilot:            a.autopilotState,
		Probe:                a.checkPeer,
		RaftConn:             a.replica.Accept,
		MemoryBytes:          int(a.cfg.MemoryBudget()),
		MaxRecordBytes:       int(a.cfg.Log.MaxRecordSize),
		MaxConcurrentStreams: uint32(a.cfg.Limits.MaxConcurrentStreams),
		HandshakeTimeout:     a.cfg.Limits.HandshakeTimeout,
		ConnectionAge:        a.cfg.Limits.ConnectionAge,
		SendTimeout:          a.cfg.Limits.SendTimeout,
		Rates:                rates(a.cfg.Limits),
		Clock:                a.deps.Clock,
		Tracing:              a.deps.Tracing,
		Logger:               a.logger.Named("server"),
		Registerer:           a.deps.Registry,
	})
	if err != nil {
		return err
	}
	a.closers.push(a.server)
	return nil
}

func (a *Agent) openAdmin() (err error) {
	addr, err := a.withOldPort(a.cfg.AdminAddr(), func(old Addrs) string { return old.Admin })
	if err != nil {
		return err
	}
	if a.page, err = a.newPage(); err != nil {
		return err
	}
	var adminTLS *tlsconf.Source
	if a.cfg.Admin.TLS {
		adminTLS = a.tls
	}
	var reload func() (telemetry.ReloadResult, error)
	if load := a.deps.Load; load != nil {
		reload = func() (telemetry.ReloadResult, error) { return a.reload(load) }
	}
	a.admin, err = telemetry.OpenAdmin(telemetry.AdminOptions{
		Program:  "logd",
		Address:  addr,
		Gatherer: a.deps.Registry,
		Ready:    a.NotReady,
		Voter:    a.notVoterReasons,
		Status:   func() any { return a.status() },
		Page:     a.page,
		Reload:   reload,

		Profiling: a.cfg.Admin.PProf,
		TLS:       adminTLS,
		Logger:    a.logger.Named("admin"),
	})
	if err != nil {
		return explainPort("ports.admin", err)
	}
	a.closers.push(a.admin)
	a.addrs.Admin = a.admin.Addr().String()
	return nil
}

// ID returns the node's id.
func (a *Agent) ID() string { return a.id }

// Close ends everything at once, as a crash of the process would, and releases what Open
// acquired. It waits for Run to end. A second call is harmless. For an orderly shutdown, end
// the context of Run instead.
func (a *Agent) Close() error {
	a.mu.Lock()
	cancel, ended, closed := a.cancel, a.ended, a.closed
	a.closed = true
	a.mu.Unlock()
	if cancel != nil {
		cancel()
	}
	if ended != nil {
		<-ended
	}
	if closed {
		return nil
	}
	return a.closers.Close()
}

// closerStack holds closers, and closes the last one first.
type closerStack []io.Closer

func (s *closerStack) push(c io.Closer) { *s = append(*s, c) }

func (s *closerStack) Close() (err error) {
	for i := len(*s) - 1; i >= 0; i-- {
		err = errors.Join(err, (*s)[i].Close())
	}
	*s = nil
	return err
}
