package replica

import (
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/base/clock"
	"github.com/logd-io/logd/internal/replica/consensus/election"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/consensus/repair"
	"github.com/logd-io/logd/internal/replica/leader/coordinator"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/leader/handover"
	"github.com/logd-io/logd/internal/replica/leader/lead"
	"github.com/logd-io/logd/internal/replica/leader/packer"
	"github.com/logd-io/logd/internal/replica/leader/reserve"
	"github.com/logd-io/logd/internal/replica/leader/retention"
	"github.com/logd-io/logd/internal/replica/leader/upkeep"
	"github.com/logd-io/logd/internal/replica/probe"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// shared has the parts of a replica that outlive a run of Raft. The Replica and its engine both use them. Some parts call
// back into the Replica and find its current engine, so stopEngine waits for an engine's loops before the next one starts.
type shared struct {
	cfg                Config
	logger             hclog.Logger
	metrics            *metrics
	packMetrics        *packer.Metrics
	transactionMetrics *upkeep.TransactionMetrics
	probe              *probe.Probe           // set only by tests
	uuid               atomic.Pointer[string] // a copy of Replica.cluster, for callers that must not wait for its lock

	store   *raftstore.Store
	topics  *catalog.Catalog
	reserve *reserve.Disk    // the reserve of disk space
	repair  *repair.Repairer // its Run is started only with a Config.Source
	votes   *election.Votes

	clock     *clock.Guard
	consumers *dispatch.Dispatcher
	groups    *coordinator.Coordinator
	retention *retention.Enforcer
	settings  *lead.SettingsLock
	limits    atomic.Pointer[TopicLimits]
	confMu    chan struct{} // capacity 1: holds a token while locked; see lockConfiguration

	maxTransactionTimeout atomic.Int64 // a time.Duration

	goal           goal // what a follower needs to be ready
	candidacy      candidacy
	handoverMemory handover.Memory
	draining       atomic.Bool  // Drain was called
	transfers      atomic.Int32 // transfers of leadership in flight

	installs  chan *raftstore.Sink // unbuffered: to Run
	stopped   chan struct{}        // capacity 1: Raft stopped by itself
	fatal     chan struct{}        // closed by the first fatal fault
	fatalErr  error                // written before fatal is closed
	fatalOnce atomic.Bool
	hung      chan struct{} // closed when the fatal fault is an operation that hangs: its goroutine cannot be waited for

	viewMu      sync.Mutex
	lastLeader  string               // the id of the last known leader; guarded by viewMu
	view        atomic.Pointer[View] // written under viewMu
	viewChanged chan struct{}        // closed and replaced, under viewMu, when view changes
}

func newShared(cfg Config) *shared {
	return &shared{
		cfg: cfg, logger: cfg.Logger, metrics: newMetrics(cfg.Registerer), transactionMetrics: upkeep.NewTransactionMetrics(cfg.Registerer),
		settings: lead.NewSettingsLock(), confMu: make(chan struct{}, 1),
		installs: make(chan *raftstore.Sink), stopped: make(chan struct{}, 1),
		fatal: make(chan struct{}), hung: make(chan struct{}), viewChanged: make(chan struct{}),
	}
}

func (s *shared) clusterID() string {
	if u := s.uuid.Load(); u != nil {
		return *u
	}
	return ""
}

// nextPosition returns the position below which this node's records are readable.
func (s *shared) nextPosition() record.Position { return record.Position(s.store.Log().Visible()) }
