package agent

import (
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/node/cluster"
	"github.com/logd-io/logd/internal/node/declared"
	"github.com/logd-io/logd/internal/node/nodedir"
	"github.com/logd-io/logd/internal/node/peer"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/pkg/vfs"
)

func (a *Agent) openDir() (err error) {
	a.dir, err = nodedir.Open(a.deps.FS, a.cfg.DataDir, a.logger)
	if err != nil {
		return err
	}
	a.closers.push(a.dir)
	return nil
}

func (a *Agent) openReplica() (err error) {
	dir := a.dir.RaftDir()
	// Opening the replica would create an empty log, and the node would vote as if it still had its records.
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
		Heartbeat:        a.heartbeatTimeout(),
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
		DisputesLag:      a.policy.DisputesLag,
		TopicLimits:      declared.TopicLimits(&a.cfg),
		FirstFormat:      a.deps.FirstFormat,
		IsPassive:        a.deps.IsPassive,
		FormatOf:         a.peers.FormatOf,
		PolicyChanges:    a.policyChanges,
		Witnesses:        a.roster.Witnesses,
		HasReaders:       a.readers.HasAny,
		Clock:            a.deps.Clock,
		ClockOf:          a.peers.ClockOf,
		TrustClock:       a.cfg.Retain.TrustClock,
		CPU:              new(processCPU).usage,
		KeepsSlowLeader:  func() bool { return a.policy.Settings().Raft.KeepSlowLeader },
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
	a.replica.Consumers().AllowImplicitQueues(a.cfg.Queues.IsImplicit())
	a.replica.SetMaxTransactionTimeout(a.cfg.Transactions.MaxTimeout)
	a.policy.Replica = a.replica
	a.roster.Replica = a.replica
	source.Replica = a.replica
	a.promises, err = a.dir.OpenPromises(a.replica)
	return err
}

// minReplicaHeartbeat is the shortest heartbeat timeout of a read replica. It starts no election, so a longer one delays
// nothing. With a short one, a distant replica would forget its leader between two heartbeats.
const minReplicaHeartbeat = time.Second

func (a *Agent) heartbeatTimeout() time.Duration {
	if a.cfg.NonVoter {
		return max(a.cfg.Raft.HeartbeatTimeout, minReplicaHeartbeat)
	}
	return a.cfg.Raft.HeartbeatTimeout
}

// now returns the guarded time, once the replica is open.
func (a *Agent) now() time.Time { return a.replica.Clock().Now() }
