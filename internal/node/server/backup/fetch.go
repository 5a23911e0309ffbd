package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/internal/node/server/read"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/apiconf"
	"github.com/logd-io/logd/internal/wire/largerecord"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/pages"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
)

const (
	// backupReadBytes is how much a backup reads for one message.
	backupReadBytes = 256 << 10
	// backupBatches limits the batches in one message, because their topic names may be larger than their records.
	backupBatches = 8192
	// messageMemory covers the records of a message and their encoded copy. Its last batch can have 1 MiB.
	messageMemory = 2 * (backupReadBytes + 1<<20)
	// largeCopies is how often a large record is in a scan's memory at most: compressed, decompressed, and encoded.
	largeCopies = 3
	// In packs, a scanner keeps up to a chunk of each topic.
	chunkMemory, maxScanMemory = 1 << 20, 32 << 20
	// A stream that skips other records looks at the clock every skipPositions, and reports its position after skipTime.
	skipPositions = 1 << 16
	skipTime      = 100 * time.Millisecond
	// memoryTurn is how long a stream keeps its scanner while other streams wait for memory.
	memoryTurn = time.Second
)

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
		s: s, by: call.CallerOf(stream.Context()), missing: map[uint64]*nodev1.BackupTopic{}, open: map[record.Transaction]bool{},
		position: record.Position(plan.GetBegin()), stopPosition: record.Position(plan.GetEnd()),
	}
	err := b.permit(slices.Values(plan.GetTopics())) // before any wait
	switch cluster := s.Progress.ClusterID(); {
	case err != nil:
		return err
	case cluster == "":
		return apierr.Draining{} // the node may be about to join a cluster
	case cluster != plan.GetClusterId():
		// The plan's positions and topic ids mean other records here.
		return apierr.Failed{Why: fmt.Sprintf("the node belongs to cluster %s, but the backup belongs to %.40q", cluster, plan.GetClusterId())}
	}
	return s.Streams.ServeRead(stream, func(ctx context.Context, snd *call.Sender) error {
		// The plan may come from another node. Records and topics that this node has yet to apply would look deleted.
		if _, err := s.Progress.AwaitPosition(ctx, record.Position(plan.GetEnd()), progress.WaitOf(req.GetWaitMs())); err != nil {
			return err
		}
		b.hold = s.holds.join(plan.GetHold())
		b.memory = membudget.From(ctx).Reserve(membudget.Streams)
		defer b.memory.Release()
		err := pages.Each(req, rest, b.add)
		// After an error the hold stays, so that the backup can resume before its files are deleted.
		defer func() { s.holds.leave(b.hold, err == nil) }()
		for err == nil {
			select {
			case <-ctx.Done():
				err = context.Cause(ctx)
			case <-b.rulesChanged:
				b.rulesChanged = nil
				err = b.permit(maps.Values(b.missing))
			default:
				err = b.send(ctx, snd)
				if len(b.missing) == 0 {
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
	hold                   *hold                 // nil: this node has none for the plan
	isUnheld               bool                  // it has read other files than those of the hold
	scanner                *catalog.Scanner      // nil: it has no memory
	memory                 membudget.Reservation // of the scanner and its messages
	reservedAt             time.Time
	missing                map[uint64]*nodev1.BackupTopic // by id, the topics with records still to send; First advances
	only                   catalog.Topic                  // the plan's only topic, for as long as it can be read by offset; otherwise zero
	largestPlanned         int                            // the highest LargestPart in the plan
	largestStored          int                            // the largest part that a read may meet, also beyond the plan's end
	open                   map[record.Transaction]bool    // the transactions that were open at the plan
}

// add adds a page of the plan. It checks that each topic id matches its name, since permissions are checked by name but
// records are read by id. The catalog and the hold thus bound what the stream holds, however many pages come.
func (b *backupStream) add(page *nodev1.FetchBackupRequest) error {
	topics := page.GetPlan().GetTopics()
	if err := b.permit(slices.Values(topics)); err != nil {
		return err
	}
	for _, want := range topics {
		if want.GetFirst() >= want.GetNext() {
			continue
		}
		t, err := b.s.Catalog.Find(want.GetName())
		if err != nil && !errors.Is(err, catalog.ErrNotFound) {
			return err
		}
		if err != nil || t.ID != want.GetId() { // this node has reached the topic's records, so it is not merely behind
			t = catalog.Topic{}
			if b.hold == nil || b.hold.names[want.GetId()] != want.GetName() || want.GetName() == "" {
				return deletedTopicError(want)
			}
		}
		if b.hold == nil && uint64(b.s.Catalog.KeysOf(t.ID).Clean) < min(want.GetClean(), want.GetThrough()) {
			return catalog.ErrRestoring // this node still has records that the file's header calls compacted
		}
		b.missing[want.GetId()] = &nodev1.BackupTopic{
			Name: want.GetName(), First: want.GetFirst(), Next: want.GetNext(), Floor: want.GetFloor(),
			Settings: &nodev1.TopicSettings{Keys: uint32(apiconf.FromNode(want).Keys)}, Horizon: want.GetHorizon(), Through: want.GetThrough(),
		}
		if t.ID != 0 {
			b.missing[t.ID].Gaps = t.Gaps().Bounds()
		} else { // the catalog has forgotten them
			b.missing[want.GetId()].Gaps = want.GetGaps()[:min(len(want.GetGaps()), 2*entry.MaxGaps)]
		}
		b.largestPlanned = max(b.largestPlanned, int(min(want.GetLargestPart(), record.MaxLargePart)))
		b.largestStored = max(b.largestStored, b.largestPlanned, int(t.LargestPart))
		if err := b.addOpen(want); err != nil {
			return err
		}
		b.only = t
		// Only a scanner tells which transaction has written a batch.
		if len(b.missing) > 1 || want.GetFirst() < want.GetFloor() || len(want.GetOpen()) > 0 {
			b.only = catalog.Topic{}
		}
	}
	return nil
}

// addOpen notes the open transactions of a topic in the plan.
func (b *backupStream) addOpen(want *nodev1.BackupTopic) error {
	for _, t := range want.GetOpen() {
		b.open[apiconf.TransactionOf(t)] = true
	}
	if len(b.open) > 2*machine.MaxEnrolments { // the cluster's own, and those in its copies
		return apierr.Invalid{Field: "plan", Why: "it has more open transactions than a cluster can"}
	}
	return nil
}

// asPlanned returns a batch as it was at the plan's moment. The records of a transaction that was open then are a hole, since the
// plan lacks its later records and its offsets (T7).
func (b *backupStream) asPlanned(batch *pack.Batch) (record.Batch, error) {
	planned := batch.Batch
	if len(b.open) == 0 {
		return planned, nil
	}
	name, err := catalog.TransactionOf(batch)
	if b.open[name] {
		planned.Records = nil
	}
	return planned, err
}

func deletedTopicError(t *nodev1.BackupTopic) error {
	return apierr.TopicNotFound{Topic: t.GetName(), Why: "it was deleted during the backup"}
}

// send sends the next message.
func (b *backupStream) send(ctx context.Context, snd *call.Sender) (err error) {
	var r read.Buffer
	defer r.Free() // sending encodes a copy
	resp := new(nodev1.FetchBackupResponse)
	switch {
	case len(b.missing) == 0:
	case b.only.ID != 0:
		err = b.readTopic(ctx, resp, &r)
	case b.position >= b.stopPosition:
		err = b.addLastHoles(resp)
	default:
		err = b.readAll(ctx, resp)
	}
	if err := cmp.Or(err, b.checkSizes(resp)); err != nil {
		return err
	}
	// An empty message serves only to end the stream, or to show a scanner's progress.
	if len(resp.Batches) == 0 && len(b.missing) > 0 && b.scanner == nil {
		return nil
	}
	resp.Position = uint64(b.position)
	resp.Unheld = b.lacksHold()
	return snd.Send(resp)
}

// checkSizes refuses a large record that the plan does not announce. The caller's file could not have it.
func (b *backupStream) checkSizes(resp *nodev1.FetchBackupResponse) error {
	limit := max(b.largestPlanned, record.MaxProduceBatch)
	for _, sent := range resp.GetBatches() {
		if sent.GetCount() > 1 { // placeholders may take it above the limit, and the caller then splits it
			continue
		}
		if err := largerecord.Check(limit, sent.GetTopic(), record.Offset(sent.GetFirstOffset()), len(sent.GetRecords())); err != nil {
			return err
		}
	}
	return nil
}

// readTopic reads a single topic without the log's other records. Only a scanner finds those below the topic's floor,
// and those that were compacted after the plan.
func (b *backupStream) readTopic(ctx context.Context, resp *nodev1.FetchBackupResponse, r *read.Buffer) error {
	if err := r.Reserve(ctx, max(backupReadBytes, b.largestStored)); err != nil {
		return err
	}
	t := b.only
	batches, err := r.Read(b.s.Catalog, t, record.Offset(b.missing[t.ID].GetFirst()), backupReadBytes)
	_, findErr := b.s.Catalog.FindID(t.ID)
	if slices.ContainsFunc(batches, record.Batch.IsHole) || errors.As(err, new(*commitlog.OutOfRangeError)) || errors.Is(findErr, catalog.ErrNotFound) {
		b.only = catalog.Topic{}
		return nil
	}
	for _, batch := range batches[:min(len(batches), backupBatches)] {
		b.addBatch(resp, t.ID, batch)
	}
	return err
}

func (b *backupStream) readAll(ctx context.Context, resp *nodev1.FetchBackupResponse) error {
	var files *catalog.Hold
	if b.hold != nil {
		files = b.hold.Hold
	}
	wants := func(id uint64) bool { return b.missing[id] != nil }
	if b.scanner == nil || time.Since(b.reservedAt) >= memoryTurn && membudget.From(ctx).IsShort(membudget.Streams) {
		// Release before waiting. Streams that kept their memory meanwhile could block each other permanently.
		b.scanner = nil
		b.memory.Release()
		cost := messageMemory + largeCopies*b.largestStored + chunkMemory*min(1+len(b.missing), maxScanMemory/chunkMemory)
		if err := b.memory.Wait(ctx, cost); err != nil {
			return err
		}
		b.scanner = b.s.Catalog.Records.Scan(files, b.position, wants)
		b.reservedAt = time.Now()
	}
	err := b.scan(resp)
	if files != nil && (errors.Is(err, catalog.ErrRestoring) || errors.As(err, new(*commitlog.CorruptError))) {
		// No node fetches or repairs a held file once it is replaced, but its replacement may do.
		err = nil
		if len(resp.Batches) == 0 {
			b.scanner = b.s.Catalog.Records.Scan(nil, b.position, wants)
			// The current files may be compacted beyond the plan, so passGap must check each hole from now on.
			b.isUnheld = true
			err = b.scan(resp)
		}
		b.scanner = b.s.Catalog.Records.Scan(files, b.position, wants)
	}
	return err
}

// scan fills a message. It may leave it empty, so that the receiver sees progress while other records are skipped.
func (b *backupStream) scan(resp *nodev1.FetchBackupResponse) error {
	began := time.Now()
	size := 0
	hasSpace := func() bool { return size < backupReadBytes && len(resp.Batches) < backupBatches }
	for hasSpace() && len(b.missing) > 0 && b.position < b.stopPosition {
		batch, err := b.scanner.Peek(min(b.position+skipPositions, b.stopPosition))
		if batch == nil {
			b.position = min(b.scanner.Position(), b.stopPosition)
			if err != nil || time.Since(began) >= skipTime {
				return err
			}
			continue
		}
		first := uint64(batch.First)
		if t := b.missing[batch.Topic]; t != nil && t.GetFirst() < first {
			if err := b.passGap(resp, batch.Topic, min(first, t.GetNext()), batch.Timestamp); err != nil {
				return err
			}
			continue
		}
		planned, err := b.asPlanned(batch)
		if err != nil {
			return err
		}
		b.addBatch(resp, batch.Topic, planned)
		size += len(batch.Records)
		b.scanner.Advance()
	}
	return nil
}

func (b *backupStream) lacksHold() bool { return b.isUnheld || b.hold == nil || b.hold.HasEnded() }

// addLastHoles completes the topics whose last records the scanner has not found.
func (b *backupStream) addLastHoles(resp *nodev1.FetchBackupResponse) error {
	for id, t := range b.missing {
		if err := b.passGap(resp, id, t.GetNext(), 0); err != nil || len(resp.Batches) >= backupBatches {
			return err
		}
	}
	return nil
}

// passGap moves a topic towards an offset below which the files lack its records, unless the backup would be wrong without them.
func (b *backupStream) passGap(resp *nodev1.FetchBackupResponse, id, to uint64, timestamp int64) error {
	t := b.missing[id]
	gaps := record.GapsOf(t.GetGaps())
	switch floor := min(to, t.GetFloor()); {
	case gaps.Has(record.Offset(t.GetFirst())): // the file has no batch for it
		b.advance(id, t.GetFirst())
	case t.GetSettings().GetKeys() != 0 && (!b.lacksHold() || b.isCompactedWithinPlan(id)):
		// A hole is safe only if the backup has the record that replaced it. Otherwise a restore would lose the key.
		from, end := record.Offset(t.GetFirst()), record.Offset(to)
		if ahead := gaps.Within(from, end); ahead != nil {
			end = ahead[0].From
		}
		b.addRange(resp, id, pack.Hole(from, end, 0, timestamp))
	case t.GetFirst() < floor && floor < t.GetNext():
		b.advance(id, floor) // the receiver checks that no job needs the records between
	default:
		// Skipping these offsets would give a backup that lacks records and looks complete.
		return b.explainGap(id)
	}
	return nil
}

// isCompactedWithinPlan reports whether each unsent record that a topic lacks was replaced or deleted by one of the plan.
func (b *backupStream) isCompactedWithinPlan(id uint64) bool {
	want := b.missing[id]
	now := b.s.Catalog.KeysOf(id)
	t, err := b.s.Catalog.FindID(id)
	if err != nil || uint64(now.Through) > want.GetThrough() || uint64(now.Horizon) > max(want.GetHorizon(), want.GetFirst()) {
		return false
	}
	lowest, err := b.s.Catalog.Records.Lowest(t)
	return err == nil && uint64(lowest) <= want.GetFirst()
}

// explainGap returns why the stream has not found the next record of a topic.
func (b *backupStream) explainGap(id uint64) error {
	want := b.missing[id]
	t, err := b.s.Catalog.FindID(id)
	if errors.Is(err, catalog.ErrNotFound) {
		return deletedTopicError(want)
	}
	if err != nil {
		return err
	}
	if lowest, err := b.s.Catalog.Records.Lowest(t); err != nil || want.GetFirst() < uint64(lowest) || t.AllowsHoles() {
		return b.s.Catalog.Records.OutOfRange(t, record.Offset(want.GetFirst()))
	}
	return apierr.Invalid{Field: "plan", Why: "it has offsets that do not lie between its positions"}
}

// addBatch advances the stream past a batch of the topic with that id.
func (b *backupStream) addBatch(resp *nodev1.FetchBackupResponse, id uint64, batch record.Batch) {
	b.position = batch.PositionAfter()
	b.addRange(resp, id, batch)
}

// addRange adds those offsets of a batch to resp that the plan needs next.
func (b *backupStream) addRange(resp *nodev1.FetchBackupResponse, id uint64, batch record.Batch) {
	t := b.missing[id]
	first := uint64(batch.First)
	if t == nil || t.GetFirst() < first || t.GetFirst() >= uint64(batch.Next()) {
		return
	}
	// Records after the plan's end would not match the saved progress of the consumers.
	next := min(t.GetNext(), uint64(batch.Next()))
	if len(batch.Records) > 0 { // otherwise it is a hole
		batch.Records = record.Slice(batch.Records, t.GetFirst()-first, next-first)
	}
	resp.Batches = append(resp.Batches, &nodev1.BackupBatch{
		Topic: t.GetName(), FirstOffset: t.GetFirst(), Count: uint32(next - t.GetFirst()), Timestamp: batch.Timestamp,
		Records: batch.Records,
	})
	b.advance(id, next)
}

// advance notes that a topic is sent up to an offset, and so up to the end of a gap there.
func (b *backupStream) advance(id, next uint64) {
	t := b.missing[id]
	t.First = uint64(record.GapsOf(t.GetGaps()).Pass(record.Offset(next)))
	if t.GetFirst() >= t.GetNext() {
		delete(b.missing, id)
	}
}
