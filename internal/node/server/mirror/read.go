package mirror

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/pages"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

const (
	// mirrorReadBytes is how much of the log a message of Read covers, plus the rest of an atomic batch.
	mirrorReadBytes = 256 << 10
	// scanPositions is how many positions a stream skips before it looks whether its caller has gone.
	scanPositions = 1 << 16
	// maxErasedBytes is the size at which a batch with placeholders is split. They can be larger than the erased records.
	maxErasedBytes = entry.MaxBatchBytes / 2
)

// mirrorStream is the state of one Read.
type mirrorStream struct {
	s        *Service
	by       call.Caller
	patterns entry.Patterns
	position record.Position // where the scanner begins
	scanner  *catalog.Scanner
	wanted   map[uint64]*wantedTopic // by id; nil: a new topic that matches no pattern
	nextID   uint64                  // the request has selected or skipped every topic with a lower id
	sweepAt  int                     // the size of wanted at which it forgets deleted topics
	dones    *doneReader
	checked  *catalog.View             // the last one in which checkGaps has found none
	fills    map[uint64]*manifest.Rule // what the topics that take holes retained when the stream began
	awaited  awaitedOutcomes
}

// wantedTopic is a topic that a stream sends.
type wantedTopic struct {
	name     string
	next     record.Offset       // the first offset to send
	announce *nodev1.MirrorTopic // set while the caller does not know the topic
	gaps     nodev1.GapRule
	hasKeys  bool             // the copy takes tombstones and the holes of compaction
	keys     entry.SourceKeys // the copy's clean offset, and what the stream has announced
}

// Read sends the records of many topics in the order of the log, with one reader for all of them.
func (s *Service) Read(req *nodev1.ReadRequest, rest pages.Source[nodev1.ReadRequest], stream grpc.ServerStream) error {
	r := &mirrorStream{
		s: s, by: call.CallerOf(stream.Context()), patterns: req.GetPatterns(),
		position: record.Position(req.GetPosition()), wanted: map[uint64]*wantedTopic{}, nextID: req.GetNextTopicId(),
		fills: map[uint64]*manifest.Rule{},
	}
	r.awaited.byName = map[record.Transaction]*awaitedOutcome{}
	r.dones = &doneReader{catalog: s.Catalog, by: r.by, patterns: r.patterns, generations: map[record.Consumer]uint64{}}
	if err := cmp.Or(checkMirror(req.GetFormat()), r.patterns.Check(), s.checkCluster(req.GetClusterId())); err != nil {
		return err
	}
	return s.Streams.ServeRead(stream, func(ctx context.Context, snd *call.Sender) error {
		// A stale node could be less compacted than the clean offset that the copy has stored (R8).
		if err := s.Progress.ConfirmLeader(ctx); err != nil {
			return err
		}
		if err := pages.Each(req, rest, r.open); err != nil {
			return err
		}
		if err := r.openFills(ctx); err != nil {
			return err
		}
		r.scanner = s.Catalog.Records.Scan(nil, r.position, r.wants)
		for {
			if err := r.send(ctx, snd); err != nil {
				return err
			}
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := s.Log.Wait(ctx, uint64(r.scanner.Position())); err != nil {
				return err
			}
		}
	})
}

func (r *mirrorStream) wants(id uint64) bool {
	if id == record.OutcomesTopicID { // a later batch of the same read may make the target await one
		return true
	}
	t, isKnown := r.wanted[id]
	return t != nil || !isKnown && id >= r.nextID
}

// open moves the stream back to the oldest record that the caller lacks.
func (r *mirrorStream) open(page *nodev1.ReadRequest) error {
	for id, asked := range page.GetOffsets() {
		t, err := r.s.Catalog.FindID(id)
		if errors.Is(err, catalog.ErrNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		if err := permitMatch(r.by, t.Name); err != nil {
			return err
		}
		w := &wantedTopic{name: t.Name, next: record.Offset(asked), gaps: page.GetGaps()[id]}
		if clean, ok := page.GetCleans()[id]; ok {
			w.hasKeys = true
			w.keys.Clean = min(record.Offset(clean), r.s.keysOf(&t).Clean)
		}
		r.wanted[id] = w
		if w.gaps == nodev1.GapRule_GAP_RULE_HOLES {
			r.fills[id] = new(manifest.Rule)
		} else if err := r.rewind(t, w.next); err != nil {
			return err
		}
	}
	for _, a := range page.GetAwaited() {
		if err := r.await(a); err != nil {
			return err
		}
	}
	return nil
}

// rewind moves the start of the stream back to a record. If that is deleted and t may have a gap, it moves it to t's
// oldest record.
func (r *mirrorStream) rewind(t catalog.Topic, offset record.Offset) error {
	if offset >= t.Next {
		return nil
	}
	position, _, err := r.s.Catalog.Records.Locate(t, offset)
	if errors.As(err, new(*commitlog.OutOfRangeError)) && r.wanted[t.ID].gaps != nodev1.GapRule_GAP_RULE_UNSPECIFIED {
		position = t.WithPins().Floor // a later fill would bring the pinned records behind newer ones (R12)
		err = nil
	}
	r.position = min(r.position, position)
	return err
}

// discover adds a new topic, whose first record the stream has reached, unless it was deleted since.
func (r *mirrorStream) discover(id uint64) error {
	if len(r.wanted) >= r.sweepAt {
		maps.DeleteFunc(r.wanted, func(id uint64, _ *wantedTopic) bool {
			_, err := r.s.Catalog.FindID(id)
			return errors.Is(err, catalog.ErrNotFound)
		})
		r.sweepAt = 2 * len(r.wanted)
	}
	switch t, err := r.s.Catalog.FindID(id); {
	case errors.Is(err, catalog.ErrNotFound):
	case err != nil:
		return err
	case r.patterns.Match(t.Name):
		r.wanted[id] = &wantedTopic{name: t.Name, hasKeys: t.HasKeys(), announce: settingsOf(&t)}
	default:
		r.wanted[id] = nil
	}
	return nil
}

// send reads the next part of the log, and sends a message if that part has records of the selected topics.
func (r *mirrorStream) send(ctx context.Context, snd *call.Sender) error {
	resp := new(nodev1.ReadResponse)
	from := r.scanner.Position()
	if err := r.collect(ctx, resp); err != nil {
		return err
	}
	// Check after the read and before the send, since retention may delete records while the scanner runs (R5).
	if err := r.checkGaps(resp, from); err != nil {
		return err
	}
	if err := r.addLastHoles(resp, from); err != nil {
		return err
	}
	if err := r.inferLostOutcomes(resp, from); err != nil {
		return err
	}
	if err := r.announceAppendOnly(resp); err != nil {
		return err
	}
	if len(resp.Batches)+len(resp.Topics) == 0 {
		return nil
	}
	return snd.Send(resp)
}

// announceAppendOnly names the topics of resp that are append-only after the read. The mirror compares them with its survey.
func (r *mirrorStream) announceAppendOnly(resp *nodev1.ReadResponse) error {
	ids := map[uint64]bool{}
	for _, b := range resp.GetBatches() {
		ids[b.GetTopicId()] = true
	}
	for id := range ids {
		t, err := r.current(id)
		if err != nil {
			return err
		}
		if t.Config.AppendOnly {
			resp.Topics = append(resp.Topics, settingsOf(&t))
		}
	}
	return nil
}

// peek is Scanner.Peek in steps, since the next wanted batch may be gigabytes away.
func (r *mirrorStream) peek(ctx context.Context, end record.Position) (*pack.Batch, error) {
	for {
		to := min(end, r.scanner.Position()+scanPositions)
		if b, err := r.scanner.Peek(to); b != nil || err != nil || to == end {
			return b, err
		} else if ctx.Err() != nil {
			return nil, ctx.Err()
		}
	}
}

// collect adds batches to resp. It stops only at a position that does not split an atomic batch, such as the end of the
// log. But it may stop where compaction has split one, since the holes of one batch can exceed the limit of a request.
// So can a large batch of a Kafka client.
func (r *mirrorStream) collect(ctx context.Context, resp *nodev1.ReadResponse) error {
	var last pack.Batch
	size := 0
	batchBytes := 0 // of the atomic batch that is being added
	end := r.s.Progress.NextPosition()
	for {
		next, err := r.peek(ctx, end)
		if next == nil {
			return err
		}
		// The target may commit each message alone. A promotion between two would leave it half of an atomic batch.
		isOtherBatch := next.Index != last.Index || next.Timestamp != last.Timestamp
		if isOtherBatch {
			batchBytes = 0
		}
		batchBytes += len(next.Records)
		// Only the batch of a Kafka client is that large. It has no done, and its consumers may read a part of it anyway.
		name, _ := catalog.TransactionOf(next) // addBatch reports the error
		isTooLarge := batchBytes > 2*entry.MaxBatchBytes && (next.Done == "" || name != record.Transaction{})
		if size >= mirrorReadBytes && (isOtherBatch || isTooLarge || r.isAfterCompacted(next, &last)) {
			return err
		}
		n := len(resp.Batches)
		if err := r.addBatch(ctx, resp, next); err != nil {
			return err
		}
		last = *next
		size += len(next.Records)
		for _, b := range resp.Batches[n:] {
			size += entry.CopyOverhead + len(b.GetTopic()) + len(b.GetDone()) + len(b.GetRun()) + len(b.GetOutcome())
		}
		r.scanner.Advance()
	}
}

// isAfterCompacted reports whether a hole separates two batches of a topic with keys.
func (r *mirrorStream) isAfterCompacted(next, last *pack.Batch) bool {
	w := r.wanted[next.Topic]
	return w != nil && w.hasKeys && next.Topic == last.Topic && (next.First > last.Next() || next.IsHole())
}

// addBatch adds the wanted records of a batch to resp.
func (r *mirrorStream) addBatch(ctx context.Context, resp *nodev1.ReadResponse, b *pack.Batch) error {
	if b.Topic == record.OutcomesTopicID {
		return r.addOutcome(resp, b)
	}
	if _, isKnown := r.wanted[b.Topic]; !isKnown && b.Topic >= r.nextID {
		if err := r.discover(b.Topic); err != nil {
			return err
		}
	}
	t := r.wanted[b.Topic]
	if t == nil {
		return nil
	}
	name, err := r.notePassed(b)
	if err != nil || t.next >= b.Next() {
		return err
	}
	// Check in each message, since the stream's own grant survives the loss of one topic's permission.
	if n := len(resp.Batches); n == 0 || resp.Batches[n-1].GetTopicId() != b.Topic {
		if err := permitMatch(r.by, t.name); err != nil {
			return err
		}
	}
	if !t.hasKeys && record.TombstoneEnd(b.Records) > 0 { // the topic has got its keys since the stream began
		now, err := r.s.Catalog.FindID(b.Topic)
		return cmp.Or(err, r.s.Catalog.Records.OutOfRange(now, t.next))
	}
	switch t.gaps {
	case nodev1.GapRule_GAP_RULE_HOLES:
		return r.addRetained(ctx, resp, t, b)
	case nodev1.GapRule_GAP_RULE_START_LATER:
		if err := r.followFloor(b.Topic, t); err != nil || t.next >= b.Next() {
			return err
		}
		// Only the start may move. A later gap would lose records in the middle of the copy.
		t.gaps = nodev1.GapRule_GAP_RULE_UNSPECIFIED
	default:
	}
	if t.announce != nil {
		resp.Topics = append(resp.Topics, t.announce)
		t.announce = nil
	}
	if b.IsHole() && name == (record.Transaction{}) { // this cluster is a copy, or was restored
		return r.addHole(resp, b.Next(), b)
	}
	if err := r.addHole(resp, b.First, b); err != nil {
		return err
	}
	if b.IsHole() {
		return r.addAborted(resp, name, b)
	}
	return r.addRecords(ctx, resp, t, b, b.Next())
}

// addRecords adds the records [t.next, to) of b to resp.
func (r *mirrorStream) addRecords(ctx context.Context, resp *nodev1.ReadResponse, t *wantedTopic, b *pack.Batch, to record.Offset) error {
	records := b.Records
	count := to - t.next
	if count < record.Offset(b.Count) {
		records = record.Slice(records, uint64(t.next-b.First), uint64(to-b.First))
	}
	if len(records) > maxErasedBytes && count > 1 && bytes.Contains(records, record.Placeholder) {
		if err := r.addRecords(ctx, resp, t, b, t.next+count/2); err != nil {
			return err
		}
		return r.addRecords(ctx, resp, t, b, to)
	}
	sent := &nodev1.MirrorBatch{Topic: t.name, TopicId: b.Topic, FirstOffset: uint64(t.next), Count: uint32(count), Records: records, Timestamp: b.Timestamp}
	resp.Batches = append(resp.Batches, sent)
	t.next = to
	name, err := catalog.TransactionOf(b)
	if err == nil && name != (record.Transaction{}) {
		sent.Index = b.Index
		sent.Transaction, err = r.tag(name, b)
		return err
	}
	return r.dones.describe(ctx, sent, b)
}
