package jobrange

import (
	"context"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/wire/protocol"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Kind says what a Move does.
type Kind int

// The kinds of a Move.
const (
	Trim Kind = iota
	CursorRewind
	QueueRewind
	Purge
)

// Move is a trim, a purge or a rewind, in all partitions that its topic's name covers.
type Move struct {
	Kind  Kind
	Topic string
	Name  string // of the cursor or the queue

	// Preview, Locate or the caller set these.
	TopicID uint64   // a trim fails unless the topic has it; 0: any
	Offsets []uint64 // one for each partition
	Offset  *uint64  // in place of Offsets, for one partition. The leader refuses it outside the partition
}

// Preview fixes the offsets of m at a point, and returns what m would do there.
func (m *Move) Preview(ctx context.Context, call Call, at syntax.Start) (*logv1.TopicOffsetsResponse, error) {
	return m.ask(ctx, call, at, true)
}

// Locate is Preview without the counts. An exact offset needs no call.
func (m *Move) Locate(ctx context.Context, call Call, at syntax.Start) error {
	if at.Exact {
		m.Offset = &at.Offset
		return nil
	}
	_, err := m.ask(ctx, call, at, false)
	return err
}

func (m *Move) ask(ctx context.Context, call Call, at syntax.Start, withCounts bool) (*logv1.TopicOffsetsResponse, error) {
	req := &logv1.TopicOffsetsRequest{Topic: m.Topic, Preview: m.request(at)}
	req.Preview.WithoutCounts = !withCounts
	resp := new(logv1.TopicOffsetsResponse)
	if err := call(ctx, logv1.Jobs_GetOffsets_FullMethodName, req, resp); err != nil {
		return nil, err
	}
	if resp.GetPreview() == nil { // without offsets, a purge would cancel all jobs
		return nil, protocol.TooOld("the server")
	}
	if m.TopicID == 0 {
		m.TopicID = resp.GetTopicId()
	}
	m.Offsets = resp.GetPreview().GetOffsets()
	return resp, nil
}

func (m *Move) request(at syntax.Start) *logv1.MoveRequest {
	req := new(logv1.MoveRequest)
	switch m.Kind {
	case Trim:
		req.Call = &logv1.MoveRequest_Trim{Trim: true}
	case CursorRewind:
		req.Call = &logv1.MoveRequest_RewindCursor{RewindCursor: m.Name}
	case QueueRewind:
		req.Call = &logv1.MoveRequest_RewindQueue{RewindQueue: m.Name}
	case Purge:
		req.Call = &logv1.MoveRequest_PurgeQueue{PurgeQueue: m.Name}
	}
	switch {
	case at.Exact:
		req.To = &logv1.MoveRequest_Offset{Offset: at.Offset}
	case at.FromEnd:
		req.To = &logv1.MoveRequest_BeforeEnd{BeforeEnd: at.Last}
	case at.Ago > 0: // a local clock that is ahead would take new records for old ones
		req.To = &logv1.MoveRequest_Age{Age: int64(at.Ago)}
	case !at.Time.IsZero():
		req.To = &logv1.MoveRequest_Time{Time: *at.UnixNano()}
	}
	return req
}

func (m *Move) offsetOrZero() uint64 {
	if m.Offset == nil {
		return 0
	}
	return *m.Offset
}

// TrimRequest returns the request that makes a Trim.
func (m *Move) TrimRequest() *logv1.TrimTopicRequest {
	return &logv1.TrimTopicRequest{Topic: m.Topic, TopicId: m.TopicID, Before: m.offsetOrZero(), Offsets: m.Offsets}
}

// CursorRequest returns the request that makes a CursorRewind.
func (m *Move) CursorRequest() *logv1.RewindCursorRequest {
	return &logv1.RewindCursorRequest{Topic: m.Topic, Cursor: m.Name, Offset: m.offsetOrZero(), Offsets: m.Offsets}
}

// QueueRequest returns the request that makes a QueueRewind.
func (m *Move) QueueRequest() *logv1.RewindQueueRequest {
	return &logv1.RewindQueueRequest{Topic: m.Topic, Queue: m.Name, Offset: m.Offset, Offsets: m.Offsets}
}

// PurgeRequest returns the request that makes a Purge.
func (m *Move) PurgeRequest() *logv1.PurgeQueueRequest {
	return &logv1.PurgeQueueRequest{Topic: m.Topic, Queue: m.Name, Before: m.Offset, Offsets: m.Offsets}
}
