// Package backup handles the RPCs that plan a consistent backup and stream its records.
package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/rpc/apiconf"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/machine"
	"github.com/logd-io/logd/pkg/server/internal/call"
	"github.com/logd-io/logd/pkg/server/internal/progress"
	"github.com/logd-io/logd/pkg/server/internal/read"
)

const (
	// backupReadBytes is how much a backup reads from the log for one message.
	backupReadBytes = 256 << 10
	// backupBatches limits the batches in one message, because their topic names may be larger than their records.
	backupBatches = 8192
)

// Service serves backups from this node's copy of the log.
type Service struct {
	Log      progress.Log
	Catalog  *catalog.Catalog
	Progress *progress.Tracker
	Streams  *call.Supervisor
}

// PlanBackup returns the state of the topics at one position, which includes everything acknowledged before the call.
// The records of an entry become readable together, so that position never splits an atomic batch. The state of the
// cursors and queues comes from the same entry. So the backup contains the output or the dead letter of a record if
// and only if its consumer has finished that record.
func (s *Service) PlanBackup(ctx context.Context, req *nodev1.PlanBackupRequest) (*nodev1.BackupPlan, error) {
	by, name := call.CallerOf(ctx), req.GetTopic()
	if name != "" { // first, so that only a caller with the permission learns whether the topic exists
		if _, err := by.Permit(name); err != nil {
			return nil, err
		}
	}
	if err := s.Progress.CatchUp(ctx, progress.WaitOf(req.GetWaitMs())); err != nil {
		return nil, err
	}
	oldest := s.Log.Lowest() // read before the topics' lowest offsets, so that their records lie at or above it
	topics, consumers, err := s.Catalog.Snapshot(ctx)
	if err != nil {
		return nil, err
	}
	end := uint64(topics[0].Position)
	plan := &nodev1.BackupPlan{ClusterId: s.Progress.ClusterID(), Begin: end, End: end}
	for _, t := range topics {
		if name != "" && t.Name != name {
			continue
		}
		lowest, err := s.Catalog.Lowest(t)
		if err != nil {
			return nil, err
		}
		if lowest < t.Next {
			plan.Begin = min(plan.Begin, max(oldest, uint64(t.Floor)))
		}
		plan.Topics = append(plan.Topics, backupTopic(&t, lowest))
	}
	if plan.Topics == nil {
		return nil, apierr.TopicNotFound{Topic: name}
	}
	if _, err := permitBackup(by, plan); err != nil {
		return nil, err
	}
	planConsumers(plan, name, consumers, topics)
	return plan, nil
}

func backupTopic(t *catalog.Topic, first record.Offset) *nodev1.BackupTopic {
	return apiconf.BackupTopic(t.Config, &nodev1.BackupTopic{Name: t.Name, Id: t.ID, First: uint64(first), Next: uint64(t.Next)})
}

// planConsumers adds the consumers of onlyTopic to the plan, or all consumers if onlyTopic is empty.
func planConsumers(plan *nodev1.BackupPlan, onlyTopic string, consumers []*machine.Consumer, topics []catalog.Topic) {
	for _, c := range consumers {
		if onlyTopic != "" && c.Topic != onlyTopic {
			continue
		}
		i, hasDead := slices.BinarySearchFunc(topics, c.Topic+record.DeadSuffix, func(t catalog.Topic, name string) int { return cmp.Compare(t.Name, name) })
		switch {
		case c.Queue && !hasDead: // an export leaves such a queue out too
			continue
		case c.Queue && onlyTopic != "":
			plan.DeadLetters = backupTopic(&topics[i], topics[i].Next)
		}
		plan.Consumers = append(plan.Consumers, c.Append(nil))
	}
}

// permitBackup refuses a caller that may not consume every topic of the plan. The returned channel is closed when the
// access rules change after this check.
func permitBackup(by call.Caller, plan *nodev1.BackupPlan) (changed <-chan struct{}, _ error) {
	for i, t := range plan.GetTopics() {
		granted, err := by.PermitSelected(t.GetName(), "backup")
		if err != nil {
			return nil, err
		}
		if i == 0 { // the first check used the oldest rules
			changed = granted.Grant.Changed()
		}
	}
	return changed, nil
}

// FetchBackup sends the records of a plan, in at least one message.
func (s *Service) FetchBackup(req *nodev1.FetchBackupRequest, stream grpc.ServerStream) error {
	by, plan := call.CallerOf(stream.Context()), req.GetPlan()
	changed, err := permitBackup(by, plan)
	switch cluster := s.Progress.ClusterID(); {
	case err != nil:
		return err
	case cluster == "":
		return apierr.Draining{} // the node may be about to join a cluster
	case cluster != plan.GetClusterId():
		return apierr.Failed{Why: fmt.Sprintf("the node belongs to cluster %s, but the backup belongs to %.40q", cluster, plan.GetClusterId())}
	}
	return s.Streams.ServeRead(stream, func(ctx context.Context, snd *call.Sender) error {
		if _, err := s.Progress.AwaitPosition(ctx, record.Position(plan.GetEnd()), progress.WaitOf(req.GetWaitMs())); err != nil {
			return err
		}
		b, err := s.openBackup(plan)
		for err == nil {
			select {
			case <-ctx.Done():
				err = context.Cause(ctx)
			case <-changed:
				changed, err = permitBackup(by, plan)
			default:
				if err = b.send(ctx, snd); len(b.missing) == 0 {
					return err
				}
			}
		}
		return err
	})
}

// backupStream is the state of one FetchBackup.
type backupStream struct {
	s                      *Service
	position, stopPosition record.Position
	missing                map[uint64]*nodev1.BackupTopic // by id, the topics with records still to send; First advances
	single                 *catalog.Topic                 // set if the plan has a single topic, which is read without the others
}

// openBackup starts reading a plan. It checks that each topic id in the plan matches its name, since permissions are
// checked by name but records are read by id.
func (s *Service) openBackup(plan *nodev1.BackupPlan) (*backupStream, error) {
	b := &backupStream{s: s, position: record.Position(plan.GetBegin()), stopPosition: record.Position(plan.GetEnd()), missing: map[uint64]*nodev1.BackupTopic{}}
	for _, want := range plan.GetTopics() {
		if want.GetFirst() >= want.GetNext() {
			continue
		}
		t, err := s.Catalog.Find(want.GetName())
		if err != nil && !errors.Is(err, catalog.ErrNotFound) {
			return nil, err
		}
		if err != nil || t.ID != want.GetId() { // this node has reached the topic's records, so it is not merely behind
			return nil, apierr.TopicNotFound{Topic: want.GetName(), Why: "it was deleted during the backup"}
		}
		if b.missing[t.ID] = want; len(plan.GetTopics()) == 1 {
			b.single = &t
		}
	}
	return b, nil
}

// send sends the next message.
func (b *backupStream) send(ctx context.Context, snd *call.Sender) (err error) {
	var r read.Buffer
	defer r.Free() // sending encodes a copy
	if err := r.Reserve(ctx, backupReadBytes); err != nil {
		return err
	}
	resp := new(nodev1.FetchBackupResponse)
	switch {
	case len(b.missing) == 0:
	case b.single != nil:
		err = b.readTopic(resp, &r)
	case b.position >= b.stopPosition:
		err = apierr.Invalid{Field: "plan", Why: "it has offsets that do not lie between its positions"}
	default:
		err = b.readLog(resp, &r)
	}
	if err != nil {
		return err
	}
	resp.Position = uint64(b.position)
	return snd.Send(resp)
}

func (b *backupStream) readTopic(resp *nodev1.FetchBackupResponse, r *read.Buffer) error {
	t := *b.single
	batches, err := r.Read(b.s.Catalog, t, record.Offset(b.missing[t.ID].GetFirst()), backupReadBytes)
	for _, batch := range batches[:min(len(batches), backupBatches)] {
		b.addBatch(resp, t.ID, batch)
	}
	return err
}

func (b *backupStream) readLog(resp *nodev1.FetchBackupResponse, r *read.Buffer) error {
	got, err := b.s.Log.ReadInto(uint64(b.position), backupReadBytes, r.Get)
	if err != nil && b.s.Progress.NextPosition() < b.stopPosition {
		return b.s.Progress.BehindError() // the node replays its log after a repair
	}
	for _, g := range got[:min(len(got), backupBatches)] {
		batch := record.Batch{First: record.Offset(g.TopicOffset), Position: record.Position(g.FirstOffset), Count: g.Count, Records: g.Records, Timestamp: g.Timestamp}
		if g.Topic == 0 { // from before topics were enabled
			batch.First = record.Offset(g.FirstOffset)
		}
		b.addBatch(resp, cmp.Or(g.Topic, record.DefaultTopicID), batch)
	}
	return err
}

// addBatch advances the stream past a batch of the topic with that id. It adds to resp the batch's records that the
// plan needs next.
func (b *backupStream) addBatch(resp *nodev1.FetchBackupResponse, id uint64, batch record.Batch) {
	b.position = batch.PositionAfter()
	t, first := b.missing[id], uint64(batch.First)
	if t == nil || t.GetFirst() < first || t.GetFirst() >= uint64(batch.Next()) {
		return
	}
	next := min(t.GetNext(), uint64(batch.Next()))
	resp.Batches = append(resp.Batches, &nodev1.BackupBatch{
		Topic: t.GetName(), FirstOffset: t.GetFirst(), Count: uint32(next - t.GetFirst()), Timestamp: batch.Timestamp,
		Records: record.Slice(batch.Records, t.GetFirst()-first, next-first),
	})
	if t.First = next; next == t.GetNext() {
		delete(b.missing, id)
	}
}
