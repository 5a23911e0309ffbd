package mirror

import (
	"cmp"
	"context"
	"errors"
	"maps"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/rpc/apiconf"
	"github.com/logd-io/logd/internal/rpc/pages"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/pack"
	"github.com/logd-io/logd/pkg/server/internal/call"
	"github.com/logd-io/logd/pkg/server/internal/read"
)

// mirrorReadBytes is how much of the log a message of Read covers, plus the rest of an atomic batch.
const mirrorReadBytes = 256 << 10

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
	dones    *doneReader             // nil: the target takes neither dones nor due times
}

// wantedTopic is a topic that a stream sends.
type wantedTopic struct {
	name     string
	next     record.Offset       // the first offset to send
	announce *nodev1.MirrorTopic // set while the caller does not know the topic
}

// Read sends the records of many topics in the order of the log, with one reader for all of them.
func (s *Service) Read(req *nodev1.ReadRequest, rest pages.Source[nodev1.ReadRequest], stream grpc.ServerStream) error {
	r := &mirrorStream{
		s: s, by: call.CallerOf(stream.Context()), patterns: req.GetPatterns(),
		position: record.Position(req.GetPosition()), wanted: map[uint64]*wantedTopic{}, nextID: req.GetNextTopicId(),
	}
	if req.GetWithJobs() {
		r.dones = &doneReader{catalog: s.Catalog, by: r.by, patterns: r.patterns, runs: map[record.Consumer]uint64{}}
	}
	if err := cmp.Or(r.patterns.Check(), s.checkCluster(req.GetClusterId())); err != nil {
		return err
	}
	return s.Streams.ServeRead(stream, func(ctx context.Context, snd *call.Sender) error {
		if err := s.Progress.ConfirmLeader(ctx); err != nil {
			return err
		}
		err := pages.Each(req, rest, r.open)
		r.scanner = s.Catalog.Scan(nil, r.position, func(id uint64) bool { return id >= r.nextID || r.wanted[id] != nil })
		for err == nil {
			if err = cmp.Or(ctx.Err(), s.Log.Wait(ctx, uint64(r.scanner.Position()))); err == nil {
				err = r.send(ctx, snd)
			}
		}
		return err
	})
}

// open moves the stream back to the oldest record that the caller lacks.
func (r *mirrorStream) open(page *nodev1.ReadRequest) error {
	for id, asked := range page.GetOffsets() {
		t, err := r.s.Catalog.FindID(id)
		if errors.Is(err, catalog.ErrNotFound) {
			continue
		} else if err != nil {
			return err
		}
		next := record.Offset(asked)
		if err := permitMatch(r.by, t.Name); err != nil {
			return err
		}
		if r.wanted[t.ID] = (&wantedTopic{name: t.Name, next: next}); next < t.Next {
			position, _, err := r.s.Catalog.Locate(t, next)
			if err != nil {
				return err
			}
			r.position = min(r.position, position)
		}
	}
	return nil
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
		r.wanted[id] = &wantedTopic{name: t.Name, announce: apiconf.MirrorTopic(t.Config, &nodev1.MirrorTopic{Name: t.Name, Id: id})}
	default:
		r.wanted[id] = nil
	}
	return nil
}

// send reads the next part of the log, and sends a message if that part has records of the selected topics.
func (r *mirrorStream) send(ctx context.Context, snd *call.Sender) error {
	var buf read.Buffer
	defer buf.Free() // sending encodes a copy
	if err := buf.Reserve(ctx, mirrorReadBytes); err != nil {
		return err
	}
	resp := new(nodev1.ReadResponse)
	if err := r.fill(ctx, resp); err != nil || len(resp.Batches) == 0 {
		return err
	}
	return snd.Send(resp)
}

// fill adds batches to resp. It stops only at a position that does not split an atomic batch, such as the end of the
// log.
func (r *mirrorStream) fill(ctx context.Context, resp *nodev1.ReadResponse) error {
	var last pack.Batch
	for size, end := 0, r.s.Progress.NextPosition(); ; r.scanner.Advance() {
		next, err := r.scanner.Peek(end)
		if next == nil || size >= mirrorReadBytes && (next.Index != last.Index || next.Timestamp != last.Timestamp) {
			return err
		}
		n := len(resp.Batches)
		if err := r.addBatch(ctx, resp, next); err != nil {
			return err
		}
		last, size = *next, size+entry.CopyOverhead+len(next.Records)
		for _, b := range resp.Batches[n:] {
			size += len(b.GetDone()) + len(b.GetRun())
		}
	}
}

// addBatch adds the wanted records of a batch to resp.
func (r *mirrorStream) addBatch(ctx context.Context, resp *nodev1.ReadResponse, b *pack.Batch) error {
	id, first, next, count := b.Topic, b.First, b.Next(), uint64(b.Count)
	if _, isKnown := r.wanted[id]; !isKnown && id >= r.nextID {
		if err := r.discover(id); err != nil {
			return err
		}
	}
	t := r.wanted[id]
	if t == nil || t.next >= next {
		return nil
	}
	if n := len(resp.Batches); n == 0 || resp.Batches[n-1].GetTopicId() != id {
		if err := permitMatch(r.by, t.name); err != nil {
			return err
		}
	}
	records := b.Records
	switch {
	case t.next < first:
		return &commitlog.OutOfRangeError{Offset: uint64(t.next), Lowest: uint64(first), Next: uint64(next)}
	case t.next > first:
		records = record.Slice(records, uint64(t.next-first), count)
	}
	if t.announce != nil {
		resp.Topics, t.announce = append(resp.Topics, t.announce), nil
	}
	sent := &nodev1.MirrorBatch{
		Topic: t.name, TopicId: id, FirstOffset: uint64(t.next), Count: uint32(next - t.next), Records: records, Timestamp: b.Timestamp,
	}
	if resp.Batches, t.next = append(resp.Batches, sent), next; r.dones == nil {
		return refuseScheduled(sent, r.s.Clock())
	}
	return r.dones.describe(ctx, sent, b)
}
