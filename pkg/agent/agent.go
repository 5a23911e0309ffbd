package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/net/dial"
	"github.com/logd-io/logd/internal/base/net/localhost"
	"github.com/logd-io/logd/internal/base/net/revoked"
	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/cluster/registrar"
	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/autopilot"
	"github.com/logd-io/logd/internal/node/bootstrap"
	"github.com/logd-io/logd/internal/node/cluster"
	"github.com/logd-io/logd/internal/node/declared"
	"github.com/logd-io/logd/internal/node/drift"
	"github.com/logd-io/logd/internal/node/duplicate"
	"github.com/logd-io/logd/internal/node/monitor"
	"github.com/logd-io/logd/internal/node/nodedir"
	"github.com/logd-io/logd/internal/node/peer"
	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/process/adminpage"
	"github.com/logd-io/logd/internal/process/certwatch"
	"github.com/logd-io/logd/internal/process/reload"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/datadir"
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
	//
	// This field is not part of the stable API, like the types of package membership that it uses.
	Gossip func(self membership.Member) membership.Participant
	// FirstFormat is the format in which a new cluster begins, for tests of the switch; 0: the newest.
	//
	// This field is not part of the stable API.
	FirstFormat int
	// IsPassive makes the node expire nothing and add no periodic jobs, for the private node of logd topic restore.
	// An erasure there also takes the dead letters that may be copies of its records.
	//
	// This field is not part of the stable API.
	IsPassive bool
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

	tls     *tlsconf.Source
	certs   *certwatch.Watcher // reloads tls
	authz   *authz.Authorizer
	revoked *revoked.File // nil without revoked_file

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

	gossip     membership.Participant
	keyring    server.Keyring // nil for a standalone node
	roster     *cluster.Roster
	joiner     *cluster.Joiner
	readiness  *cluster.Readiness
	duplicates *duplicate.Detector
	autopilot  *autopilot.Pilot
	registrar  *registrar.Registrar // nil without a register block

	topics   *monitor.TopicMeter
	observer *monitor.Observer
	surveyor *monitor.Surveyor
	drift    *drift.Watch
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
func Open(cfg config.Node, deps Deps) (_ *Agent, err error) {
	setDefaults(&deps)
	if cfg.NonVoter {
		cfg.BootstrapExpect = 0 // the nodes that begin a cluster vote
	}
	a := &Agent{cfg: cfg, deps: deps, logger: deps.Logger, events: events.New(), began: time.Now(), readers: new(server.Readers)}
	a.closers.push(deps.Tracing) // released last, so that the shutdown is traced
	defer func() {
		if err != nil {
			err = errors.Join(err, a.closers.Close())
		}
	}()
	for _, step := range []func() error{
		a.openCertificate, a.openBucket, a.openDir, a.openIdentity, a.openACL, a.openRevoked, a.openPeers, a.openListener, a.openReplica,
		a.openMembership, a.openCluster, a.openMonitor, a.openServer, a.openRegister, a.openAdmin, a.openReload,
	} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	// This comes last. The file says that the node has a log, so after an earlier failure it would forbid the next start.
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
		d.Listen = localhost.Listen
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

// openIdentity takes this node's identity from its certificate, because other nodes trust only the certificate.
func (a *Agent) openIdentity() (err error) {
	a.certs, err = certwatch.New(certwatch.Config{
		Source: a.tls, Setting: "tls", Logger: a.logger.Named("tls"), Registerer: a.deps.Registry, Events: a.events,
	})
	if err != nil {
		return err
	}
	if err := a.dir.LoadID(a.tls.Identity().Name, a.cfg.NonVoter); err != nil {
		return fmt.Errorf("data_dir %s: %w", a.cfg.DataDir, err)
	}
	a.id = a.dir.ID
	return nil
}

func (a *Agent) openACL() (err error) {
	a.authz, err = authz.Open(authz.Options{
		Files:      authz.Files{Model: a.cfg.ACL.Model, Policy: a.cfg.ACL.Policy, Workloads: workloadsOf(&a.cfg, a.tls)},
		Logger:     a.logger.Named("acl"),
		Registerer: a.deps.Registry,

		ConsumerNames: authz.ConsumerNames(a.cfg.ACL.ConsumerNames),
		// A node has FormatLog until it has applied an entry. It serves no record then, and may need a pattern to admit its peers.
		HoldsPatterns: func() bool {
			format := a.replica.Topics().Format()
			return entry.FormatLog < format && format < replica.OldestFormat
		},
	})
	if err != nil {
		return fmt.Errorf("acl: %w", err)
	}
	a.authz.SetProtected(a.cfg.Topics.Protect)
	return nil
}

// policyChanges is replica.Config.PolicyChanges. The leader sees only its own policy, so another on any node counts too.
func (a *Agent) policyChanges() []string {
	return append(a.authz.ChangedByMigration(), a.drift.Warnings()...)
}

func (a *Agent) openRevoked() (err error) {
	a.revoked, err = revoked.Open(revoked.Config{
		Path: a.cfg.RevokedFile, Site: revoked.Site{Workloads: workloadsOf(&a.cfg, a.tls)},
		Program: "logd", Logger: a.logger.Named("acl"), Registerer: a.deps.Registry, OnChange: a.authz.SetRevoked,
	})
	a.revoked.Enforce(a.tls)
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
