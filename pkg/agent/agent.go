package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/net/dial"
	"github.com/logd-io/logd/internal/net/lookup"
	"github.com/logd-io/logd/internal/observe/adminpage"
	"github.com/logd-io/logd/internal/observe/events"
	"github.com/logd-io/logd/internal/settings/reload"
	"github.com/logd-io/logd/pkg/agent/internal/cluster"
	"github.com/logd-io/logd/pkg/agent/internal/declared"
	"github.com/logd-io/logd/pkg/agent/internal/duplicate"
	"github.com/logd-io/logd/pkg/agent/internal/monitor"
	"github.com/logd-io/logd/pkg/agent/internal/nodedir"
	"github.com/logd-io/logd/pkg/agent/internal/peer"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/authz"
	"github.com/logd-io/logd/pkg/autopilot"
	"github.com/logd-io/logd/pkg/bootstrap"
	"github.com/logd-io/logd/pkg/certwatch"
	"github.com/logd-io/logd/pkg/membership"
	"github.com/logd-io/logd/pkg/registrar"
	"github.com/logd-io/logd/pkg/replica"
	"github.com/logd-io/logd/pkg/replica/bucket"
	"github.com/logd-io/logd/pkg/replica/datadir"
	"github.com/logd-io/logd/pkg/server"
	"github.com/logd-io/logd/pkg/telemetry"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/pkg/vfs"
)

// Deps holds what an agent takes from its environment. The zero value suits a process that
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
	// Standalone runs the node without gossip. It then needs no gossip key or port, and no other node can find it.
	Standalone bool
	// Gossip replaces the gossip on the operating system's sockets, for tests in virtual time. It gets this node's first
	// announcement. nil: the node gossips, unless it is Standalone.
	Gossip func(self membership.Member) Gossip
	// OpenAdmin opens the admin server, and may add the state of the rest of the process; nil: telemetry.OpenAdmin.
	OpenAdmin func(telemetry.AdminOptions) (*telemetry.Admin, error)
}

// Agent is one storage node.
type Agent struct {
	// Open sets these fields, and nothing changes them afterwards.
	cfg    config.Node // as at the start; policy has the reloaded one
	deps   Deps
	logger hclog.Logger
	events *events.Log
	began  time.Time
	id     string
	addrs  Addrs

	firstFormat int // of a cluster that this node bootstraps

	tls   *tlsconf.Source
	certs *certwatch.Watcher // reloads tls
	authz *authz.Authorizer

	dir      *nodedir.Dir
	book     *nodedir.AddressBook
	promises *bootstrap.Store
	bucket   bucket.Config
	replica  *replica.Replica
	policy   *declared.Policy

	names    *dial.Names
	peers    *peer.Client
	leader   *peer.Leader
	listener net.Listener
	server   *server.Server
	readers  *server.Readers

	gossip     Gossip
	keyring    server.Keyring // nil for a standalone node
	roster     *cluster.Roster
	joiner     *cluster.Joiner
	readiness  *cluster.Readiness
	duplicates *duplicate.Detector
	autopilot  *autopilot.Pilot
	registrar  *registrar.Registrar // nil without a register block

	topics   *monitor.TopicMeter
	observer *monitor.Observer
	table    *adminpage.Topics
	page     *adminpage.Page
	admin    *telemetry.Admin

	reloading sync.Mutex // held during Reload
	reloader  *reload.Reloader

	closers closerStack // what Open acquired; Close releases it in reverse order

	mu     sync.Mutex
	cancel context.CancelFunc // ends Run; guarded by mu
	ended  chan struct{}      // closed when Run has returned; guarded by mu, nil before Run
	closed bool               // guarded by mu
}

// Open acquires everything that a node needs: its data directory, ports, stores and certificates.
// It serves nothing before Run. Its error names what it could not acquire.
func Open(cfg config.Node, deps Deps) (*Agent, error) { return open(cfg, deps, replica.Format) }

func open(cfg config.Node, deps Deps, firstFormat int) (_ *Agent, err error) {
	setDefaults(&deps)
	a := &Agent{cfg: cfg, deps: deps, firstFormat: firstFormat, logger: deps.Logger, events: events.New(), began: time.Now(), readers: new(server.Readers)}
	a.closers.push(deps.Tracing) // released last, so that the shutdown is traced
	defer func() {
		if err != nil {
			err = errors.Join(err, a.closers.Close())
		}
	}()
	for _, step := range []func() error{
		a.openCertificate, a.openBucket, a.openDir, a.openIdentity, a.openACL, a.openPeers, a.openListener, a.openReplica,
		a.openMembership, a.openCluster, a.openMonitor, a.openServer, a.openRegister, a.openAdmin, a.openReload,
	} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	if err := a.dir.SaveAddrs(datadir.Addrs{ID: a.id, RPC: a.addrs.RPC, Gossip: a.addrs.Gossip, Admin: a.addrs.Admin}); err != nil {
		return nil, err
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
	if d.OpenAdmin == nil {
		d.OpenAdmin = telemetry.OpenAdmin
	}
}

// openCertificate comes first, so that a configuration with missing files creates no data
// directory.
func (a *Agent) openCertificate() error {
	src, found := certificate(&a.cfg)
	a.tls = src
	return found.Err()
}

func (a *Agent) openDir() (err error) {
	if a.dir, err = nodedir.Open(a.deps.FS, a.cfg.DataDir, a.logger); err != nil {
		return err
	}
	a.closers.push(a.dir)
	return nil
}

// openIdentity takes this node's identity from its certificate, because other nodes trust only the certificate.
func (a *Agent) openIdentity() (err error) {
	a.certs, err = certwatch.New(certwatch.Config{
		Source: a.tls, Setting: "tls", Logger: a.logger.Named("tls"), Registerer: a.deps.Registry, Events: a.events,
	})
	if err != nil {
		return err
	}
	if err := a.dir.LoadID(a.tls.Identity().Name); err != nil {
		return fmt.Errorf("data_dir %s: %w", a.cfg.DataDir, err)
	}
	a.id = a.dir.ID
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

// openPeers prepares the connections to other nodes and to ZooKeeper.
func (a *Agent) openPeers() (err error) {
	a.names, err = dial.New(dial.Config{
		Resolver: &lookup.Resolver{Nameserver: a.deps.Nameserver}, Connect: a.deps.Dial, Registerer: a.deps.Registry,
	})
	if err != nil {
		return err
	}
	a.closers.push(a.names)
	a.peers, err = peer.New(peer.Config{ID: a.id, TLS: a.tls, Names: a.names, Tracing: a.deps.Tracing, Registerer: a.deps.Registry})
	if err != nil {
		return err
	}
	a.closers.push(a.peers)
	a.leader = peer.NewLeader(a.peers)
	return nil
}

func (a *Agent) openListener() error {
	addr, err := a.dir.WithOldPort(a.cfg.RPCAddr(), func(old datadir.Addrs) string { return old.RPC })
	if err != nil {
		return err
	}
	a.listener, err = a.deps.Listen("tcp", addr)
	if err != nil {
		return explainPort("ports.rpc", fmt.Errorf("RPC listener: %w", err))
	}
	a.closers.push(listenerCloser{a.listener})
	a.addrs.RPC = a.listener.Addr().String()
	return nil
}

func (a *Agent) openReplica() (err error) {
	dir := a.dir.RaftDir()
	if err := a.dir.CheckLog(); err != nil {
		return err
	}
	a.book, err = a.dir.OpenAddressBook(advertised(a.cfg, a.addrs.RPC))
	if err != nil {
		return err
	}
	a.peers.Book = a.book
	// These three and the replica need each other. The replica calls them only once it runs.
	a.policy = declared.New(a.id, new(a.cfg), a.now, a.events, a.logger)
	a.roster = &cluster.Roster{ID: a.id, Book: a.book, Logger: a.logger}
	source := &peer.RepairSource{Client: a.peers}
	a.replica, err = replica.Open(replica.Config{
		ID: a.id, FS: a.dir.FS, Dir: dir,
		Heartbeat:        a.cfg.Raft.HeartbeatTimeout,
		MaxInFlightBytes: int64(a.cfg.Log.MaxInFlight),
		SegmentBytes:     int64(a.cfg.Log.SegmentSize),
		ZeroAheadBytes:   vfs.ZeroAheadBytes(a.cfg.DataDir),
		CacheBytes:       int64(a.cfg.Log.CacheSize),
		Reserve:          int64(a.cfg.Log.Reserve),
		AnnounceInterval: announceInterval(a.cfg.Raft.AnnounceInterval),
		Compare:          a.peers.Compare,
		ReadIndex:        a.leader.ReadIndex,
		Retain:           declared.Retain(a.cfg.Retain),
		AgreedRetain:     a.policy.AgreedRetain,
		OutdatedTopics:   a.policy.OutdatedTopics,
		TopicLimits:      declared.TopicLimits(&a.cfg),
		FirstFormat:      a.firstFormat,
		FormatOf:         a.peers.FormatOf,
		Witnesses:        a.roster.Witnesses,
		HasReaders:       a.readers.HasAny,
		Clock:            a.deps.Clock,
		ClockOf:          a.peers.ClockOf,
		TrustClock:       a.cfg.Retain.TrustClock,
		Dial:             a.peers.DialRaft,
		Source:           source,
		Bucket:           a.bucket,
		ScrubRate:        int64(a.cfg.Log.ScrubRate),
		Logger:           a.logger.Named("replica"),
		Registerer:       a.deps.Registry,
	})
	if err != nil {
		return fmt.Errorf("open the log in %s: %w", dir, err)
	}
	a.closers.push(a.replica)
	a.policy.Replica, a.roster.Replica, source.Replica = a.replica, a.replica, a.replica
	a.promises, err = a.dir.OpenPromises(a.replica)
	return err
}

// now returns the guarded time, once the replica is open.
func (a *Agent) now() time.Time { return a.replica.Clock().Now() }

func (a *Agent) openMembership() error {
	a.duplicates = duplicate.New(duplicate.Config{
		ID: a.id, Began: a.began, FS: a.dir.FS, DataDir: a.cfg.DataDir, Book: a.book, Dial: a.names.DialContext,
		Peers: a.peers, Replica: a.replica, Roster: a.roster, Logger: a.logger,
	})
	self := membership.Member{ID: a.id, Role: membership.RoleStorage, State: membership.Alive, Expect: a.cfg.BootstrapExpect, Version: a.deps.Version}
	switch {
	case a.deps.Standalone:
		a.gossip = noGossip(self)
	case a.deps.Gossip != nil:
		self.RPCAddr = a.book.Address(a.id)
		self.HasState = a.replica.HasState()
		self.Cluster = a.replica.View().ClusterID
		a.gossip = a.deps.Gossip(self)
	default:
		if err := a.openGossip(); err != nil {
			return err
		}
	}
	a.roster.Gossip = a.gossip
	return nil
}

func (a *Agent) openGossip() error {
	bind, err := a.dir.WithOldPort(a.cfg.GossipAddr(), func(old datadir.Addrs) string { return old.Gossip })
	if err != nil {
		return err
	}
	// The system may choose the port, so gossip adds the one that it got.
	host, err := a.cfg.AdvertiseHost()
	if err != nil {
		return err
	}
	keys, err := a.cfg.GossipKeys()
	if err != nil {
		return err
	}
	rpc, err := a.book.Own()
	if err != nil {
		return err
	}
	g, err := membership.Open(membership.Config{
		ID:            a.id,
		Role:          membership.RoleStorage,
		BindAddr:      bind,
		AdvertiseAddr: net.JoinHostPort(host, "0"),
		Label:         a.tls.Identity().Cluster,
		Key:           keys[0],
		OtherKeys:     keys[1:],
		KeyringPath:   filepath.Join(a.cfg.DataDir, "gossip.keyring"),
		RetryJoin:     a.cfg.RetryJoin,
		Names:         a.names,
		SnapshotPath:  filepath.Join(a.cfg.DataDir, "gossip.snapshot"),
		Tags: membership.Tags{
			RPCAddr:  rpc,
			HasState: a.replica.HasState(),
			Expect:   a.cfg.BootstrapExpect,
			Version:  a.deps.Version,
			Cluster:  a.replica.View().ClusterID,
		},
		Ask:        a.duplicates.Ask,
		IsGone:     a.roster.IsRemoved,
		Logger:     a.logger.Named("gossip"),
		Registerer: a.deps.Registry,
	})
	if err != nil {
		return explainPort("ports.gossip", err)
	}
	a.closers.push(g)
	a.gossip, a.keyring, a.addrs.Gossip = g, keyring{g}, g.Addr()
	return nil
}

func (a *Agent) openCluster() error {
	a.readiness = cluster.NewReadiness(a.replica, a.roster)
	a.joiner = cluster.NewJoiner(cluster.JoinConfig{
		ID: a.id, Expect: a.cfg.BootstrapExpect, Promises: a.promises, Roster: a.roster, Readiness: a.readiness,
		Replica: a.replica, Peers: a.peers, Logger: a.logger,
	})
	health := &peer.HealthCheck{Client: a.peers, NoteRetention: a.policy.Note, NoteClock: a.replica.NoteClock}
	a.autopilot = autopilot.New(autopilot.Config{
		ID:      a.id,
		Replica: a.replica,
		Members: a.gossip.Members,
		Stats:   health.Fetch,

		KeepDead:  !a.cfg.Autopilot.CleanupDeadServers,
		Grace:     a.cfg.Autopilot.DeadServerGrace,
		MinQuorum: a.cfg.Autopilot.MinQuorum,

		Logger: a.logger,
	})
	return nil
}

func (a *Agent) openMonitor() error {
	a.topics = &monitor.TopicMeter{ID: a.id, Replica: a.replica, Policy: a.policy, Events: a.events, Logger: a.logger}
	losses := &monitor.LossWatch{ID: a.id, Catalog: a.replica.Topics(), Clock: a.now, Events: a.events, Logger: a.logger}
	a.observer = &monitor.Observer{ID: a.id, Replica: a.replica, Gossip: a.gossip, Topics: a.topics, Losses: losses, Events: a.events}
	consumers := &monitor.Surveyor{
		View: a.replica.View, Catalog: a.replica.Topics(), Clock: a.now,
		Activity: a.replica.Consumers().Activity, Counts: a.replica.Consumers().Counts, LastLoss: losses.LastLoss,
	}
	a.table = a.topics.NewTable()
	a.table.ShowConsumers(consumers.ForPage)
	register := a.deps.Registry.Register
	if err := errors.Join(
		register(monitor.PeerMetrics(a.id, a.replica, a.autopilot.State)), register(monitor.TopicMetrics(a.topics)), register(monitor.ConsumerMetrics(consumers)),
		register(monitor.QuotaMetrics(a.replica.Topics())), register(monitor.PackMetrics(a.replica)), register(monitor.BucketMetrics(a.replica, a.bucket.PointInterval)),
	); err != nil {
		return fmt.Errorf("register metrics: %w", err)
	}
	return nil
}

func (a *Agent) openServer() (err error) {
	a.closers.push(a.leader) // used by the server
	a.server, err = server.New(server.Config{
		NodeID:               a.id,
		Version:              a.deps.Version,
		Zone:                 a.cfg.Zone,
		Process:              a.duplicates.Process,
		Retention:            a.policy.Report,
		Hold:                 a.duplicates.Hold,
		Replica:              submitter{a.replica},
		Log:                  a.replica.Log(),
		Readers:              a.readers,
		DeclaredTopic:        a.policy.Topic,
		Promises:             a.joiner.Bootstrap,
		Keyring:              a.keyring,
		TLS:                  a.tls,
		Authz:                a.authz,
		Addresses:            a.book.Address,
		ReadIndex:            a.leader.ReadPoint,
		Autopilot:            func() *nodev1.Autopilot { return autopilotState(a.autopilot.State()) },
		Probe:                a.peers.Probe,
		RaftConn:             a.replica.Accept,
		MemoryBytes:          int(max(a.cfg.MemoryBudget()-a.cfg.BucketCache(), 0)), // 0 stays unlimited
		MaxRecordBytes:       int(a.cfg.Log.MaxRecordSize),
		MaxConcurrentStreams: uint32(a.cfg.Limits.MaxConcurrentStreams),
		HandshakeTimeout:     a.cfg.Limits.HandshakeTimeout,
		ConnectionAge:        a.cfg.Limits.ConnectionAge,
		SendTimeout:          a.cfg.Limits.SendTimeout,
		Rates:                rates(a.cfg.Limits),
		Clock:                a.deps.Clock,
		Guarded:              a.replica.Clock(),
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

// openRegister prepares the registration of this node in ZooKeeper, if it is configured.
func (a *Agent) openRegister() (err error) {
	a.registrar, err = registrar.Open(a.cfg.Register, registrar.Process{
		Program: "logd", Address: a.book.Own,
		Dial: a.names.DialContext, Registerer: a.deps.Registry, Logger: a.logger.Named("register"), Events: a.events,
	})
	return err
}

func (a *Agent) openAdmin() (err error) {
	addr, err := a.dir.WithOldPort(a.cfg.AdminAddr(), func(old datadir.Addrs) string { return old.Admin })
	if err != nil {
		return err
	}
	status := func() any { return a.status() }
	content := &monitor.Page{
		ID: a.id, Version: a.deps.Version, RPCAddr: a.addrs.RPC, GossipAddr: a.addrs.Gossip, Began: a.began, TLS: a.tls,
		Replica: a.replica, Members: a.gossip.Members, NotReady: a.readiness.NotReady, Topics: a.topics, Table: a.table,
	}
	a.page, err = adminpage.New(adminpage.Config{
		View: content.View, Status: status, Events: a.events, Logger: a.logger.Named("page"),
		NoTail: "A node does not show records. Use a proxy's page or logd consume.",
	})
	if err != nil {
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
	a.admin, err = a.deps.OpenAdmin(telemetry.AdminOptions{
		Program:  "logd",
		Address:  addr,
		Gatherer: a.deps.Registry,
		Ready:    a.readiness.NotReady,
		Voter:    a.readiness.NotVoter,
		Status:   status,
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

// advertised returns a function that finds the host:port at which others reach a listener of this node.
func advertised(cfg config.Node, bound string) func() (string, error) {
	return func() (string, error) {
		_, port, err := net.SplitHostPort(bound)
		if err != nil {
			return "", err
		}
		host, err := cfg.AdvertiseHost()
		if err != nil {
			return "", err
		}
		return net.JoinHostPort(host, port), nil
	}
}

// explainPort adds the setting to change if err means that another process uses the port. It
// compares texts, since some errors lose the error number.
func explainPort(setting string, err error) error {
	if strings.Contains(err.Error(), syscall.EADDRINUSE.Error()) {
		return fmt.Errorf("%s: %w", setting, err)
	}
	return err
}

// listenerCloser reports no error if the server has closed the listener already.
type listenerCloser struct{ net.Listener }

func (l listenerCloser) Close() error {
	if err := l.Listener.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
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
