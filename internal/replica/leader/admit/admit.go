// Package admit decides whether a batch may enter the log, and gives it its final form. Every produce comes through here
// on its way to the batcher. Progress, such as a lease or an ack, has no records, and needs only the checks of the node.
//
// The work is divided into passes, each with one concern and one file. Submitter.submit lists them in order. They do
// what the state machine cannot: that has no index of keys, reads no records, and knows nothing of disks.
//
// A batch consists of atomic groups: parts that are appended together or not at all. A proxy puts the requests of many
// clients into one batch, so a pass can refuse in two ways:
//
//   - It returns an error. Then nothing of the batch is queued. That suits a cause that all groups share, such as a
//     full disk.
//   - It calls Batch.Refuse for one group. The group stays in the batch without its records, so that the producer's
//     sequence advances, and the groups of other clients go on. Later passes must expect such groups.
package admit

import (
	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// Config connects a Submitter with its replica.
type Config struct {
	// Leader returns the current run of Raft if it leads and is not giving up leadership. Otherwise its error says why not.
	Leader func() (Leader, error)
	// HasAppliedLog reports whether this node leads and has applied the entries of all earlier leaders. Until then the
	// catalog may lack acknowledged records and settings.
	HasAppliedLog func() bool
	// Transaction returns the newest transaction of a transactional id, or the zero value.
	Transaction func(id string) record.Transaction
	// Stamp returns the timestamp for a batch that the leader makes itself, in unix ns.
	Stamp func() int64

	Catalog   *catalog.Catalog
	Consumers Consumers
	Reserve   Reserve
	Logger    hclog.Logger

	Registerer prometheus.Registerer // nil: no metrics
}

// Leader is one run of Raft that leads. A batch is checked and queued by the same run.
//
// Its methods take a batch by value. A pointer that passes through an interface would move each batch to the heap.
type Leader interface {
	// CheckEmptyLog refuses a cluster's first record while its bucket may hold a log that the disks have lost.
	CheckEmptyLog() error
	// CheckSpace refuses a batch while too few disks have free space. The progress of consumers may use the reserve.
	CheckSpace(isForConsumers bool) error
	// IsInDoubt reports whether this node's state differs from that of another node, and may be the wrong one.
	IsInDoubt() bool
	// Queue passes a batch to the batcher.
	Queue(b batcher.Batch) (*batcher.PendingBatch, error)
	// QueueProgress does the same for progress.
	QueueProgress(p batcher.Progress) (*batcher.PendingBatch, error)
}

// Consumers is what the passes need of a *dispatch.Dispatcher.
type Consumers interface {
	ResolveOutput(done *record.Mark) error
}

// Reserve is what the passes need of a *reserve.Disk.
type Reserve interface {
	MaxKafkaBytes() int
	Note(bytes int64)
}

// Submitter runs the passes. It lives as long as its replica, and its methods may be called concurrently.
type Submitter struct {
	cfg Config

	compressor   *compressor
	keyBrake     keyBrake
	earlyWriters earlyWriters
}

// New returns a Submitter. It starts no goroutine.
func New(cfg Config) *Submitter {
	return &Submitter{cfg: cfg, compressor: newCompressor(cfg.Registerer, cfg.Logger)}
}

// Submit runs the passes over a batch, and queues it. It does not wait for the commit. After an error, nothing is queued.
func (s *Submitter) Submit(b batcher.Batch) (*batcher.PendingBatch, error) {
	return s.submit(b, maxKeyRetries)
}

// submit is Submit for a batch whose groups the leader may submit again keyRetries times; see guardKeys.
//
// The passes form three stages. To add one, put it into the stage whose rule it follows:
//
//  1. Checks change no record. They come first, so that a node that must refuse reads no keys and copies nothing. The
//     first failure decides what the client does next: a malformed batch is refused by every node, and a follower
//     names its leader before it mentions its own disk. brakeKeys is the last, since it charges the batch to a rate.
//  2. Decisions about old jobs read the `done` tokens, which resolveTokens has to complete first. guardKeys needs the
//     records as the client sent them, because it may submit a copy of a group later, through all passes again.
//  3. The final form. Times and headers come before Spread, which sorts the records by partition; they must not change
//     after that. Spread takes only the conditions that cover the whole topic, so widenConditions precedes it too.
//     copyTombstones needs the partitions that Spread has chosen. Only then is the batch's size known. Compress is the
//     last, since its frames would miss any later change of the records.
//
// A pass is a plain call and no entry in a list of functions, through which the batch would move to the heap.
func (s *Submitter) submit(b batcher.Batch, keyRetries int) (*batcher.PendingBatch, error) {
	// 1. May this node take the batch now?
	if err := b.Check(); err != nil {
		return nil, err
	}
	leader, err := s.leaderForRecords()
	if err != nil {
		return nil, err
	}
	if err := s.brakeKeys(&b); err != nil {
		return nil, err
	}

	// 2. Would a group that finishes an old job undo something newer?
	if err := s.resolveTokens(&b); err != nil {
		return nil, err
	}
	s.guardKeys(&b, keyRetries)

	// 3. Give the records their final form. No topic begins to become append-only until the batch is queued.
	s.earlyWriters.mu.RLock()
	defer s.earlyWriters.mu.RUnlock()
	s.widenConditions(&b)
	s.prepareKafka(&b)
	if err := s.setAppendTimes(&b); err != nil {
		return nil, err
	}
	if err := s.addWriters(&b); err != nil {
		return nil, err
	}
	b.Spread(s.cfg.Catalog)
	s.copyTombstones(&b)
	b.Compress(s.framesOf)

	// Between two measurements of the disk, fast producers could otherwise use up the whole reserve.
	s.cfg.Reserve.Note(int64(b.RecordBytes()))
	return leader.Queue(b)
}

// SubmitProgress queues progress. It does not wait for the commit. After an error, nothing is queued.
func (s *Submitter) SubmitProgress(p batcher.Progress) (*batcher.PendingBatch, error) {
	if err := p.Check(); err != nil {
		return nil, err
	}
	leader, err := s.cfg.Leader()
	if err != nil {
		return nil, err
	}
	// On a low disk, consumers must still finish their records, or each would be delivered again and again.
	// Transactions must still end, or their readers would wait, and no floor could free space.
	if err := checkLeader(leader, true); err != nil {
		return nil, err
	}
	s.cfg.Reserve.Note(int64(p.Size()))
	return leader.QueueProgress(p)
}

// leaderForRecords returns the leader that takes a batch, or the reason why this node cannot.
func (s *Submitter) leaderForRecords() (Leader, error) {
	leader, err := s.cfg.Leader()
	if err != nil {
		return nil, err
	}
	// The passes go by the topics' settings and keys, and the rest of the log may change both. By an old count of partitions,
	// for example, a key would go to the wrong one. The server waits for a new leader, and a proxy retries.
	if !s.cfg.HasAppliedLog() {
		return nil, apierr.Draining{}
	}
	return leader, checkLeader(leader, false)
}

// checkLeader returns why a leader must not add to its log now, or nil.
func checkLeader(leader Leader, isForConsumers bool) error {
	if err := leader.CheckEmptyLog(); err != nil {
		return err
	}
	if err := leader.CheckSpace(isForConsumers); err != nil {
		return err
	}
	if leader.IsInDoubt() {
		return apierr.Draining{}
	}
	return nil
}
