package replica

import (
	"context"
	"maps"
	"math"
	"time"

	"github.com/logd-io/logd/internal/replica/leader/admit"
	"github.com/logd-io/logd/internal/replica/leader/retention"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

const noteStartTimeout = 10 * time.Second

// Loss describes the records that a change of Retain deletes at once.
type Loss = retention.Loss

func (r *Replica) openRetention() {
	r.retention = retention.NewEnforcer(retention.Config{
		Catalog: r.topics, Log: r.store.Log(), Clock: r.clock, Settings: r.settings, SegmentBytes: r.cfg.SegmentBytes,
		Agreed: r.cfg.AgreedRetain, Outdated: r.sparedTopics, Yield: r.consumers.Yield,
		CheckCuts: admit.NewCutChecker(r.submitter).Check,
		FlushTo: func(position record.Position) {
			if p := r.Packer(); p != nil {
				p.FlushTo(position)
			}
		},
		SpareBytes: r.spareBytes, DiskBytes: r.diskBytes, Logger: r.logger.With("node", r.cfg.ID), Registerer: r.cfg.Registerer,
	}, r.cfg.Retain)
}

// sparedTopics returns Config.OutdatedTopics, and the partitions that logd topic restore has yet to finish. The queues of a
// restored topic return last, so its dead letters would meanwhile expire by the cluster's age instead of their dead_age.
func (r *Replica) sparedTopics() map[string]record.TopicConfig {
	outdated := r.cfg.OutdatedTopics()
	restoring := r.topics.Restoring()
	if len(restoring) == 0 {
		return outdated
	}
	spared := make(map[string]record.TopicConfig)
	maps.Copy(spared, outdated)
	for _, t := range restoring {
		spared[t.Name] = t.Config
	}
	return spared
}

// spareBytes returns this node's free space above its reserve. It is 0 near the reserve, and while a follower is below its own.
func (r *Replica) spareBytes() uint64 {
	if e := r.engine.Load(); e == nil || e.followers.IsAnyLow() || r.reserve.IsTight() {
		return 0
	}
	return r.diskBytes()
}

// diskBytes returns this node's free space above its reserve, whatever the followers have.
func (r *Replica) diskBytes() uint64 {
	available, reserve, _ := r.reserve.State()
	if reserve == 0 { // the disk cannot be measured
		return math.MaxInt64
	}
	return available - min(reserve, available)
}

// ReportStart returns where a reader should begin a partition, and keeps that start readable for some minutes; see
// retention.Enforcer.ReportStart.
func (r *Replica) ReportStart(id uint64) (record.Position, error) {
	t, err := r.topics.FindID(id)
	if err == nil {
		t, err = r.topics.Find(record.BaseTopic(t.Name))
	}
	if err != nil {
		return 0, err
	}
	// The next leader must know that the topic has such readers, before any of them has a start.
	if e := r.engine.Load(); e != nil && !t.HasReportedStart {
		ctx, cancel := context.WithTimeout(context.Background(), noteStartTimeout)
		defer cancel()
		note := entry.Keep{Op: entry.NoteStart, Topic: t.Name, ID: t.ID}
		if _, err := e.Propose(ctx, entry.ChangeKeep(note), note.String()); err != nil {
			return 0, e.notLeader() // whatever the outcome, the client may ask again
		}
	}
	return r.retention.ReportStart(id)
}

// Retain replaces Config.Retain, which applies while this node leads. Give every node the same limits. It does not bring
// deleted records back. It waits for a deletion that is in flight, so that none by the old limits follows.
func (r *Replica) Retain(limits Retain) { r.retention.SetLimits(limits) }

// Loss returns what new limits would delete; see retention.Enforcer.Loss.
func (r *Replica) Loss(to Retain) (Loss, error) { return r.retention.Loss(to) }

// TopicFloors is Loss for single topics; see retention.Enforcer.TopicFloors.
func (r *Replica) TopicFloors(ctx context.Context, to Retain, isExempt func(name string) bool) (func(catalog.Topic) record.Position, error) {
	return r.retention.TopicFloors(ctx, to, isExempt)
}

// SetLowest deletes the records below the position from all topics without a retention age of their own. Each node then
// removes as much of its log as it can. Only the leader may call it. Retention proposes the same entry according to
// Config.Retain.
func (r *Replica) SetLowest(ctx context.Context, position record.Position) error {
	e := r.engine.Load()
	if e == nil {
		return ErrNotRunning
	}
	_, err := e.Propose(ctx, entry.SetLowest(position), "set lowest position")
	return err
}
