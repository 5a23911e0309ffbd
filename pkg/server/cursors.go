package server

import (
	"context"
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/authz"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/dispatch"
	"github.com/logd-io/logd/pkg/replica/entry"
)

// cursorRequest is a request that names a cursor.
type cursorRequest interface {
	GetTopic() string
	GetCursor() string
}

func cursorOf(req cursorRequest) record.Consumer {
	return record.Consumer{Topic: req.GetTopic(), Name: req.GetCursor()}
}

// permitCursorRead is permitConsumer for a read from a cursor. Any such read may create, move or take over the
// cursor, so it needs the right to commit.
func (s *Server) permitCursorRead(ctx context.Context, name record.Consumer, done string) (caller, error) {
	by, err := s.permitConsumer(ctx, name, authz.Read, authz.Commit)
	if err == nil && done == "" {
		s.auditFirstUse(by, name)
	}
	return by, err
}

// consumeCursor answers a Topics.Consume with a cursor.
func (s *Server) consumeCursor(ctx context.Context, req *logv1.TopicConsumeRequest) (*frame, error) {
	if err := record.CheckCursorFields(req, false); err != nil {
		return nil, err
	}
	name := cursorOf(req)
	by, err := s.permitCursorRead(ctx, name, req.GetDone())
	if err != nil {
		return nil, err
	}
	return s.longPoll(ctx, by, req.GetWaitMs(), func(ctx context.Context, wait time.Duration) (pollAnswer, error) {
		step, err := s.replica.Consumers().Next(ctx, by.dispatchCaller(name), name, req.GetDone(), wait)
		if !step.Found {
			return pollAnswer{record.AppendDone(nil, &step.Done, step.Skipped), 0, step.Position}, err
		}
		return pollAnswer{cursorResponse(step.Record, &step.Done, step.Skipped), len(step.Record), step.Position}, err
	})
}

// responseOverhead is the usual size of the fields around a record in a response, without the names in its token.
const responseOverhead = 64

// cursorResponse returns a ConsumeResponse with a record and its done token. The token's offset is one past the
// record's.
func cursorResponse(rec []byte, done *record.Mark, skipped uint64) []byte {
	b := make([]byte, 0, len(rec)+len(done.Topic)+len(done.Name)+responseOverhead)
	return record.AppendDone(record.AppendConsumeResponse(b, rec, done.Offset-1), done, skipped)
}

// Commit moves a cursor forward, and returns when that is durable.
func (t *topicsServer) Commit(ctx context.Context, req *logv1.CommitRequest) (*logv1.CommitResponse, error) {
	name := cursorOf(req)
	if _, err := t.s.permitConsumer(ctx, name); err != nil {
		return nil, err
	}
	return &logv1.CommitResponse{}, t.s.replica.Consumers().Commit(ctx, name, req.GetDone())
}

// RewindCursor puts a cursor at an offset.
func (t *topicsServer) RewindCursor(ctx context.Context, req *logv1.RewindCursorRequest) (*logv1.Cursor, error) {
	c, err := t.s.changeConsumer(ctx, cursorOf(req), dispatch.Change{Op: entry.Rewind, Offset: new(record.Offset(req.GetOffset()))})
	if err != nil {
		return nil, err
	}
	return c.asCursor(), nil
}

// DeleteCursor deletes a cursor.
func (t *topicsServer) DeleteCursor(ctx context.Context, req *logv1.DeleteCursorRequest) (*logv1.DeleteCursorResponse, error) {
	_, err := t.s.changeConsumer(ctx, cursorOf(req), dispatch.Change{Op: entry.Remove})
	return &logv1.DeleteCursorResponse{}, err
}

// ListCursors returns a page of cursors.
func (t *topicsServer) ListCursors(ctx context.Context, req *logv1.ListConsumersRequest) (*logv1.ListCursorsResponse, error) {
	var page []*logv1.Cursor
	more, err := t.s.listConsumers(ctx, req, false, func(c consumerState) { page = append(page, c.asCursor()) })
	return &logv1.ListCursorsResponse{Cursors: page, More: more}, err
}

func (c consumerState) asCursor() *logv1.Cursor {
	return &logv1.Cursor{
		Topic: c.Topic, Name: c.Name, Next: uint64(c.Next), Lag: c.lag.Records, LagMs: uint64(c.lag.Age.Milliseconds()), Owned: c.Owned,
	}
}
