// Package backup handles the RPCs that plan a consistent backup and stream its records.
package backup

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/pages"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// Service serves backups from this node's copy of the log.
type Service struct {
	Catalog  *catalog.Catalog
	Progress *progress.Tracker
	Streams  *call.Supervisor
	View     func() replica.View

	holds holds
}

type planWriter = pages.Writer[nodev1.BackupPlan]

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
func (s *Service) plan(ctx context.Context, req *nodev1.PlanBackupRequest, w *planWriter) (err error) {
	// An export has the number of its format. An earlier one has no gaps and no kept null values, so its restore would delete keys.
	if err := protocol.Check("this logd backup", req.GetExportVersion()); err != nil {
		return err
	}
	by := call.CallerOf(ctx)
	name := req.GetTopic()
	if name != "" { // first, so that only a caller with the permission learns whether the topic exists
		if _, err := by.Permit(name); err != nil {
			return err
		}
	}
	// Without this wait, a follower's backup could lack acknowledged records.
	if err := s.Progress.CatchUp(ctx, progress.WaitOf(req.GetWaitMs())); err != nil {
		return err
	}
	if why := s.View().EmptyLog; why != "" { // an empty backup could rotate the good ones away
		return &replica.EmptyLogError{Why: why}
	}
	cleans := map[uint64]record.Offset{} // before the hold, so that they are true of its files
	for _, id := range s.Catalog.Keys.KeyedTopics() {
		cleans[id] = s.Catalog.KeysOf(id).Clean
	}
	description := fmt.Sprintf("the backup that %s began at %s", by.Principal, time.Now().UTC().Format(time.RFC3339))
	files := s.Catalog.Holds.HoldForBackup(description) // first, so that it has all records of the snapshot
	snap, err := s.snapshot(ctx, req, cleans)
	if err == nil {
		err = files.KeepAborted()
	}
	if err != nil {
		files.Release()
		return err
	}
	held := s.holds.add(files, snap.names)
	defer func() { s.holds.leave(held, err != nil || len(snap.names) == 0) }()
	head := w.Page(0)
	head.ClusterId = s.Progress.ClusterID()
	head.Begin = uint64(min(max(snap.begin, files.Lowest), snap.end))
	head.End = uint64(snap.end)
	head.BeingRestored = snap.beingRestored
	if held != nil {
		head.Hold = held.id
	}
	for _, row := range snap.rows {
		page := w.Page(proto.Size(row))
		page.Topics = append(page.Topics, row)
		if w.Err() != nil {
			return w.Err()
		}
	}
	return planConsumers(w, req, snap.consumers, snap.topics)
}

// snapshot is the state from which a plan is written.
type snapshot struct {
	topics     []catalog.Topic
	consumers  []*machine.Consumer
	rows       []*nodev1.BackupTopic // the requested topics
	names      map[uint64]string     // those with records, by id
	begin, end record.Position

	beingRestored []string
}

// snapshot looks up all offsets before the plan waits for its receiver, since retention moves them.
func (s *Service) snapshot(ctx context.Context, req *nodev1.PlanBackupRequest, cleans map[uint64]record.Offset) (snap snapshot, err error) {
	moment, err := s.Catalog.Moment(ctx)
	if err != nil {
		return snap, err
	}
	snap.topics, snap.consumers = withoutPartlyRestored(moment)
	selected := snap.topics
	if scope := export.Scope(req.GetTopic()); scope != "" {
		selected = slices.DeleteFunc(slices.Clone(selected), func(t catalog.Topic) bool { return !scope.Has(t.Name) })
	}
	by := call.CallerOf(ctx)
	switch {
	case len(selected) == 0 && machine.IsRestoring(moment.Links, req.GetTopic()):
		return snap, &catalog.TopicRestoreError{Topic: record.BaseTopic(req.GetTopic())}
	case len(selected) == 0:
		return snap, apierr.TopicNotFound{Topic: req.GetTopic()}
	case req.GetTopic() == "":
		snap.beingRestored = slices.DeleteFunc(missingRestores(moment.Links, snap.topics), func(name string) bool { return !by.CanSee(name) })
	}
	snap.begin = selected[0].Position
	snap.end = selected[0].Position
	snap.names = map[uint64]string{}
	s.Catalog.Records.LearnFloors(ctx, pack.MaxWait, selected...)
	for _, t := range selected {
		// Refuse instead of skipping the topic, or the backup would look complete without it.
		if _, err := by.PermitSelected(t.Name, "backup"); err != nil {
			return snap, err
		}
		lowest, err := s.Catalog.Records.Lowest(t)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return snap, err
		}
		row := backupTopic(&t, lowest)
		for r := range t.Transactions.Open.FirstOfEach {
			row.Open = append(row.Open, apiconf.OpenTransaction(r.Transaction, r.From))
		}
		begin := t.Floor
		if t.HasKeys() {
			now := s.Catalog.KeysOf(t.ID) // after the hold, so that it knows all null values that the backup shows as tombstones
			row.Clean = uint64(min(cleans[t.ID], now.CleanForBackup()))
			row.Horizon = uint64(now.Horizon)
			row.EndsWithErasedKey = t.EndsWithErasedKey()
			row.KeepsNulls = t.KeepsNulls()
			row.Through = uint64(t.ReadEnd())
		}
		doubtful, err := s.Catalog.Keys.DoubtfulBefore(t)
		if err != nil {
			return snap, err
		}
		row.DoubtfulBefore = uint64(doubtful)
		row.RevivedBefore = uint64(t.Keys.Partition.RevivedBefore)
		if t.HasPins() {
			// Unfinished jobs keep records below the floor. A backup from the floor would lose these jobs.
			row.First = uint64(min(t.Pins.From, t.Next))
			row.Floor = uint64(min(t.Pins.To, t.Next))
			begin = t.Pins.Floor
		}
		snap.rows = append(snap.rows, row)
		if row.GetFirst() < row.GetNext() {
			// The size is of the same moment as the topic's end. So a large record that arrives later is not in the plan.
			row.LargestPart = t.LargestPart
			snap.begin = min(snap.begin, begin)
			snap.names[t.ID] = t.Name
		}
	}
	return snap, nil
}

func findTopic(sorted []catalog.Topic, name string) (int, bool) {
	return slices.BinarySearchFunc(sorted, name, func(t catalog.Topic, name string) int { return cmp.Compare(t.Name, name) })
}

func backupTopic(t *catalog.Topic, first record.Offset) *nodev1.BackupTopic {
	return apiconf.ToNode(t.Config, &nodev1.BackupTopic{
		Name: t.Name, Id: t.ID, First: uint64(first), Next: uint64(t.Next), AppendOnlyFrom: uint64(t.AppendOnlyFrom),
		KafkaSettings: string(t.KafkaSettings), HasTransactions: t.Transactions.IsUsed, Gaps: t.Gaps().Bounds(),
		DeletedQueues: string(t.DeletedQueues), AgeRaises: t.AgeRaises.Encode(),
	})
}

// planConsumers adds the consumers of the requested topics to the plan, and then the rows that an import needs beside them.
func planConsumers(w *planWriter, req *nodev1.PlanBackupRequest, consumers []*machine.Consumer, topics []catalog.Topic) error {
	scope := export.Scope(req.GetTopic())
	hasQueue := false
	for _, c := range consumers {
		if !scope.Has(c.Topic) {
			continue
		}
		if _, hasDead := findTopic(topics, c.Topic+record.DeadSuffix); c.Queue && !hasDead { // an export leaves such a queue out too
			continue
		}
		hasQueue = hasQueue || c.Queue
		if err := planConsumer(w, c); err != nil {
			return err
		}
	}
	for i := range topics {
		if scope.Needs(topics[i].Name, hasQueue) {
			if err := planEmptyRow(w, req, &topics[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

func planEmptyRow(w *planWriter, req *nodev1.PlanBackupRequest, t *catalog.Topic) error {
	row := backupTopic(t, t.Next)
	if page := w.Page(proto.Size(row)); t.Name == req.GetTopic()+record.DeadSuffix {
		page.DeadLetters = row
	} else {
		page.Topics = append(page.Topics, row)
	}
	return w.Err()
}

func planConsumer(w *planWriter, c *machine.Consumer) error {
	for item := range export.Items(c.Progress, c.Jobs) {
		page := w.Page(len(item))
		page.Consumers = append(page.Consumers, item)
		if w.Err() != nil {
			break
		}
	}
	return w.Err()
}
