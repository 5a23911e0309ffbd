// Package backup handles the RPCs that plan a consistent backup and stream its records.
package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/rpc/apiconf"
	"github.com/logd-io/logd/internal/rpc/pages"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/export"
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
	// maxPlanBytes is the largest message that callers of PlanBackup accept.
	maxPlanBytes = 4 << 20
)

// Service serves backups from this node's copy of the log.
type Service struct {
	Log      progress.Log
	Catalog  *catalog.Catalog
	Progress *progress.Tracker
	Streams  *call.Supervisor
}

type planWriter = pages.Writer[nodev1.BackupPlan]

// PlanBackup returns a plan in one message.
func (s *Service) PlanBackup(ctx context.Context, req *nodev1.PlanBackupRequest) (*nodev1.BackupPlan, error) {
	return call.OnePage("logd backup", maxPlanBytes, func(w *planWriter) error { return s.plan(ctx, req, w) })
}

// PlanBackupPages streams a plan.
func (s *Service) PlanBackupPages(req *nodev1.PlanBackupRequest, stream grpc.ServerStream) error {
	return s.Streams.ServeRead(stream, func(ctx context.Context, snd *call.Sender) error {
		return call.SendPages(snd, req.GetPageBytes(), func(w *planWriter) error { return s.plan(ctx, req, w) })
	})
}

// plan writes the state of the topics at one position, which includes everything acknowledged before the call.
// The records of an entry become readable together, so that position never splits an atomic batch. The state of the
// cursors and queues comes from the same entry. So the backup contains the output or the dead letter of a record if
// and only if its consumer has finished that record.
func (s *Service) plan(ctx context.Context, req *nodev1.PlanBackupRequest, w *planWriter) error {
	by, name := call.CallerOf(ctx), req.GetTopic()
	if name != "" { // first, so that only a caller with the permission learns whether the topic exists
		if _, err := by.Permit(name); err != nil {
			return err
		}
	}
	if err := s.Progress.CatchUp(ctx, progress.WaitOf(req.GetWaitMs())); err != nil {
		return err
	}
	oldest := uint64(s.Catalog.View().Lowest) // read before the topics' lowest offsets, so that their records lie at or above it
	topics, consumers, err := s.Catalog.Snapshot(ctx)
	if err != nil {
		return err
	}
	selected := topics
	if i, ok := findTopic(topics, name); ok {
		selected = topics[i : i+1]
	} else if name != "" {
		return apierr.TopicNotFound{Topic: name}
	}
	head, end := w.Page(0), uint64(topics[0].Position)
	head.ClusterId, head.Begin, head.End = s.Progress.ClusterID(), end, end
	for i := range selected {
		if t := &selected[i]; t.HasRecords() {
			head.Begin = min(head.Begin, max(oldest, uint64(t.Floor)))
		}
	}
	for _, t := range selected {
		if _, err := by.PermitSelected(t.Name, "backup"); err != nil {
			return err
		}
		lowest, err := s.Catalog.Lowest(t)
		if err := cmp.Or(err, w.Err(), ctx.Err()); err != nil {
			return err
		}
		row := backupTopic(&t, lowest)
		page := w.Page(proto.Size(row))
		page.Topics = append(page.Topics, row)
	}
	return planConsumers(w, req, consumers, topics)
}

func findTopic(sorted []catalog.Topic, name string) (int, bool) {
	return slices.BinarySearchFunc(sorted, name, func(t catalog.Topic, name string) int { return cmp.Compare(t.Name, name) })
}

func backupTopic(t *catalog.Topic, first record.Offset) *nodev1.BackupTopic {
	return apiconf.BackupTopic(t.Config, &nodev1.BackupTopic{Name: t.Name, Id: t.ID, First: uint64(first), Next: uint64(t.Next)})
}

// planConsumers adds the consumers of the requested topics to the plan.
func planConsumers(w *planWriter, req *nodev1.PlanBackupRequest, consumers []*machine.Consumer, topics []catalog.Topic) error {
	onlyTopic := req.GetTopic()
	for _, c := range consumers {
		if onlyTopic != "" && c.Topic != onlyTopic {
			continue
		}
		i, hasDead := findTopic(topics, c.Topic+record.DeadSuffix)
		switch {
		case c.Queue && !hasDead: // an export leaves such a queue out too
			continue
		case c.Queue && onlyTopic != "":
			w.Page(0).DeadLetters = backupTopic(&topics[i], topics[i].Next)
		}
		if err := planConsumer(w, c, req.GetExportVersion()); err != nil {
			return err
		}
	}
	return nil
}

func planConsumer(w *planWriter, c *machine.Consumer, version uint32) error {
	items := export.Items(c.Progress, c.Jobs)
	if version < export.VersionJobs {
		p, ok := c.LegacyProgress()
		if !ok {
			return apierr.Failed{Why: fmt.Sprintf("this version of logd backup cannot save %s, which has settings of format 3, "+
				"or more waiting jobs than its max_in_flight (%d): use a logd of the nodes' version", c.Consumer, c.MaxOpen)}
		}
		items = export.Items(p, nil)
	}
	for item := range items {
		page := w.Page(len(item))
		if page.Consumers = append(page.Consumers, item); w.Err() != nil {
			break
		}
	}
	return w.Err()
}

// permit refuses a caller that may not consume each of the topics.
func (b *backupStream) permit(topics iter.Seq[*nodev1.BackupTopic]) error {
	for t := range topics {
		granted, err := b.by.PermitSelected(t.GetName(), "backup")
		if err != nil {
			return err
		}
		if b.rulesChanged == nil { // the first check used the oldest rules
			b.rulesChanged = granted.Grant.Changed()
		}
	}
	return nil
}

// FetchBackup sends the records of a plan, in at least one message.
func (s *Service) FetchBackup(req *nodev1.FetchBackupRequest, rest pages.Source[nodev1.FetchBackupRequest], stream grpc.ServerStream) error {
	plan := req.GetPlan()
	b := &backupStream{
		s: s, by: call.CallerOf(stream.Context()), missing: map[uint64]*nodev1.BackupTopic{},
		position: record.Position(plan.GetBegin()), stopPosition: record.Position(plan.GetEnd()),
	}
	err := b.permit(slices.Values(plan.GetTopics())) // before any wait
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
		err := pages.Each(req, rest, b.add)
		b.scanner = s.Catalog.Scan(nil, b.position, func(id uint64) bool { return b.missing[id] != nil })
		for err == nil {
			select {
			case <-ctx.Done():
				err = context.Cause(ctx)
			case <-b.rulesChanged:
				b.rulesChanged = nil
				err = b.permit(maps.Values(b.missing))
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
	by                     call.Caller
	rulesChanged           <-chan struct{} // closed when the access rules change after a check
	position, stopPosition record.Position
	scanner                *catalog.Scanner
	missing                map[uint64]*nodev1.BackupTopic // by id, the topics with records still to send; First advances
	planned                int                            // the number of topics in the plan
	last                   catalog.Topic                  // if it is the only one, it is read without the others
}

// add adds a page of the plan. It checks that each topic id matches its name, since permissions are checked by name but
// records are read by id. The catalog thus bounds what the stream holds, however many pages come.
func (b *backupStream) add(page *nodev1.FetchBackupRequest) error {
	topics := page.GetPlan().GetTopics()
	if err := b.permit(slices.Values(topics)); err != nil {
		return err
	}
	b.planned += len(topics)
	for _, want := range topics {
		if want.GetFirst() >= want.GetNext() {
			continue
		}
		t, err := b.s.Catalog.Find(want.GetName())
		if err != nil && !errors.Is(err, catalog.ErrNotFound) {
			return err
		}
		if err != nil || t.ID != want.GetId() { // this node has reached the topic's records, so it is not merely behind
			return apierr.TopicNotFound{Topic: want.GetName(), Why: "it was deleted during the backup"}
		}
		b.missing[t.ID] = &nodev1.BackupTopic{Name: t.Name, First: want.GetFirst(), Next: want.GetNext()}
		b.last = t
	}
	return nil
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
	case b.planned == 1:
		err = b.readTopic(resp, &r)
	case b.position >= b.stopPosition:
		err = apierr.Invalid{Field: "plan", Why: "it has offsets that do not lie between its positions"}
	default:
		err = b.readAll(resp)
	}
	if err != nil {
		return err
	}
	resp.Position = uint64(b.position)
	return snd.Send(resp)
}

func (b *backupStream) readTopic(resp *nodev1.FetchBackupResponse, r *read.Buffer) error {
	t := b.last
	batches, err := r.Read(b.s.Catalog, t, record.Offset(b.missing[t.ID].GetFirst()), backupReadBytes)
	for _, batch := range batches[:min(len(batches), backupBatches)] {
		b.addBatch(resp, t.ID, batch)
	}
	return err
}

func (b *backupStream) readAll(resp *nodev1.FetchBackupResponse) error {
	for size := 0; size < backupReadBytes && len(resp.Batches) < backupBatches; b.scanner.Advance() {
		batch, err := b.scanner.Peek(b.stopPosition)
		if batch == nil {
			b.position = min(b.scanner.Position(), b.stopPosition)
			return err
		}
		if t := b.missing[batch.Topic]; t != nil && t.GetFirst() < uint64(batch.First) {
			return &commitlog.OutOfRangeError{Offset: t.GetFirst(), Lowest: uint64(batch.First), Next: t.GetNext()}
		}
		b.addBatch(resp, batch.Topic, batch.Batch)
		size += len(batch.Records)
	}
	return nil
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
