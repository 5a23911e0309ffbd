package read

import (
	"context"
	"errors"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// This file has the reads that follow a cursor's token. The leader grants that start, and any node may serve it.

// cursorBatchBytes is where a batch ends.
const cursorBatchBytes = 1 << 20

// openCursor returns a reader that begins after a token without a record check.
func (s *Service) openCursor(ctx context.Context, scope catalog.CursorScope, token string) (*catalog.CursorReader, error) {
	after, err := record.ParseToken("bookmark", token)
	if err != nil {
		return nil, err
	}
	c, err := s.Catalog.Consumers.CursorIn(ctx, scope)
	if err != nil && !errors.Is(err, catalog.ErrNotFound) {
		return nil, err
	}
	if err != nil || c.Epoch != after.Epoch {
		return nil, apierr.CursorMoved{Topic: scope.Topic, Cursor: scope.Name}
	}
	return s.Catalog.Records.NewCursorReader(c, after), nil
}

// awaitCursor checks a proxy's read of a cursor, and waits until this node has all commits that the leader had at its grant.
func (s *Service) awaitCursor(ctx context.Context, f *fetchCall, cursor string) (catalog.CursorScope, error) {
	scope := call.CursorScopeOf(f.req.GetTopic(), cursor)
	by, err := f.by.PermitConsumer(record.Consumer{Topic: f.req.GetTopic(), Name: cursor}, authz.Read, authz.Commit)
	if err != nil {
		return scope, err
	}
	f.by = by.ForAllPartitions()
	bounded, cancel := context.WithTimeout(ctx, progress.WaitOf(f.req.GetWaitMs()))
	defer cancel()
	if s.Catalog.Consumers.AwaitIndex(bounded, f.req.GetMinIndex()) != nil {
		return scope, s.Progress.BehindError()
	}
	return scope, nil
}

// fetchCursorBatch serves a proxy that reads a cursor's batch.
func (s *Service) fetchCursorBatch(ctx context.Context, f *fetchCall) (*call.Frame, error) {
	var req logv1.TopicConsumeRequest
	if err := (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(f.req.GetWholeRequest(), &req); err != nil {
		return nil, recorderr.Refusal("whole_request", err)
	}
	if err := f.by.Rates.CheckRead(f.by.Principal); err != nil {
		return nil, err
	}
	scope, err := s.awaitCursor(ctx, f, req.GetCursor())
	if err != nil {
		return nil, err
	}
	reader, err := s.openCursor(ctx, scope, f.req.GetBookmark())
	if err != nil {
		return nil, err
	}
	response, err := awaitForProxy(ctx, &f.readCall, func() (*call.Frame, error) { return s.readCursorBatch(ctx, f, reader, &req) })
	if errors.Is(err, catalog.ErrNotFound) {
		return nil, apierr.TopicNotFound{Topic: f.req.GetTopic()}
	}
	return response, call.RefuseCursorRead(s.Catalog, f.req.GetTopic(), err)
}

func (s *Service) readCursorBatch(ctx context.Context, f *fetchCall, reader *catalog.CursorReader, req *logv1.TopicConsumeRequest) (*call.Frame, error) {
	var r Buffer
	defer r.Free()
	// The records are in memory three times: as they were read, in the client's response, and in the proxy's.
	if err := r.reserveBriefly(ctx, 3*max(cursorBatchBytes, f.largestPart())); err != nil {
		return nil, err
	}
	records, err := reader.ReadRecords(int(min(max(req.GetMaxRecords(), 1), math.MaxInt32)), cursorBatchBytes)
	if err != nil {
		return nil, err
	}
	// The read may have waited. The caller must not get a record that arrived after it lost its permission.
	if err := f.by.Recheck(); err != nil {
		return nil, err
	}
	batch := reader.Batch(records)
	fetched := &nodev1.FetchResponse{Visible: uint64(batch.LogEnd)}
	if len(records) > 0 {
		var size int
		if fetched.Responses, size, err = call.EncodeCursorBatch(ctx, req, &batch); err != nil {
			return nil, err
		}
		f.by.Rates.ChargeRead(f.by.Principal, size)
		s.Metrics.count(volume{records: size})
	}
	return call.Response(call.AppendMessage(nil, fetched)), nil
}

// sendWholeCursor sends the records of all partitions that follow a hold's start, until ctx ends.
func (s *Service) sendWholeCursor(ctx context.Context, snd *call.Sender, h *dispatch.Hold, req *logv1.TopicConsumeRequest) error {
	q := &readCall{s: s, by: call.CallerOf(ctx), name: h.Cursor.Topic, withTimes: req.GetWithTimes()}
	q.setBatching(req)
	w := &wholeStream{readCall: q, cursor: &h.Cursor.CursorScope, query: catalog.Query{Bookmark: h.Start.Token()}}
	w.out = wholeWriter{snd: snd, call: q}
	return w.run(ctx)
}

// addCursorRecord is addRecord with the record's done token.
func (o *wholeWriter) addCursorRecord(ctx context.Context, page []catalog.PartitionBatch, i int, offset record.Offset, rec []byte) error {
	b := &page[i]
	position := b.PositionOf(offset)
	done := o.cursor.Token(&catalog.CursorRecord{Partition: b.Partition, Offset: offset, Position: position, Appended: b.Timestamp})
	skipped := o.cursor.TakeSkipped(position + 1)
	if skipped > 0 { // the count belongs to a response's first record
		o.endResponse()
	}
	appendDone := record.AppendDone
	if o.call.withBatches {
		appendDone = record.AppendBatchedDone
	}
	o.done = appendDone(o.done[:0], &done, skipped)
	return o.addRecord(ctx, page, i, offset, rec)
}
