package read

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	defaultFetchBytes = 1 << 20
	// maxFetchBytes keeps a response below the 4 MiB gRPC clients take.
	maxFetchBytes    = 3 << 20
	defaultHeartbeat = 250 * time.Millisecond
	minHeartbeat     = 10 * time.Millisecond
)

func fetchBytes(requested uint32) int {
	if requested == 0 {
		return defaultFetchBytes
	}
	return int(min(requested, maxFetchBytes))
}

// fetchCall is the read of a FetchRequest.
type fetchCall struct {
	readCall
	req *nodev1.FetchRequest
}

// readBytes returns the most that one read of the call takes from the disk.
func (f *fetchCall) readBytes() int { return max(fetchBytes(f.req.GetMaxBytes()), f.largestPart()) }

// heartbeat returns how long the call's stream may be silent.
func (f *fetchCall) heartbeat() time.Duration {
	if ms := f.req.GetHeartbeatMs(); ms != 0 {
		return min(max(call.Millis(ms), minHeartbeat), progress.MaxWait)
	}
	return defaultHeartbeat
}

// beginFetch returns the read that a FetchRequest asks for, if the caller has the permission.
func (s *Service) beginFetch(ctx context.Context, req *nodev1.FetchRequest) (*fetchCall, error) {
	q, err := s.readTopic(call.CallerOf(ctx), req.GetTopic(), req.GetTopicId())
	if err != nil {
		return nil, err
	}
	if req.GetIsTooOld() {
		return nil, call.ErrProxyTooOld
	}
	q.isProxy = true
	q.withHoles = true
	q.offset = record.Offset(req.GetOffset())
	q.linearizable = req.GetLinearizable()
	q.page.maxRecords = int(req.GetMaxRecords())
	return &fetchCall{q, req}, nil
}

// FetchTopic handles Node.FetchTopic.
func (s *Service) FetchTopic(ctx context.Context, req *nodev1.FetchRequest) (*call.Frame, error) {
	f, err := s.beginFetch(ctx, req)
	if err != nil {
		return nil, err
	}
	if len(req.GetWholeRequest()) > 0 {
		return s.fetchCursorBatch(ctx, f)
	}
	out, err := awaitForProxy(ctx, &f.readCall, func() (*call.Frame, error) { return s.fetchOnce(ctx, f) })
	return out, f.translateError(err)
}

func (s *Service) fetchOnce(ctx context.Context, f *fetchCall) (*call.Frame, error) {
	if err := f.by.Rates.CheckRead(f.by.Principal); err != nil {
		return nil, err
	}
	left, err := f.open(ctx, f.req.GetMinPosition(), progress.WaitOf(f.req.GetWaitMs()))
	if err != nil {
		return nil, err
	}
	if err := f.awaitRecord(ctx, left, !f.linearizable); err != nil {
		return nil, err
	}
	var r Buffer
	defer r.Free()
	if err := r.reserveBriefly(ctx, readCost(f.readBytes())); err != nil {
		return nil, err
	}
	// The read may have waited. The caller must not get a record that arrived after it lost its permission.
	if err := f.by.Recheck(); err != nil {
		return nil, err
	}
	return s.nextFetchResponse(ctx, f, &r, (*throttle.Throttle).ChargeRead)
}

// nextFetchResponse returns a response with the batches from f.offset on, and moves f.offset past them. The callback
// counts their size against the caller's rate limit.
func (s *Service) nextFetchResponse(ctx context.Context, f *fetchCall, r *Buffer, count func(t *throttle.Throttle, principal string, n int)) (*call.Frame, error) {
	frames := catalog.NoFrames
	if f.takesFrames {
		frames = f.framesForProxy()
	}
	pieces, state, err := f.read(r, fetchBytes(f.req.GetMaxBytes()), frames)
	if err != nil {
		return nil, err
	}
	pieces, err = f.withLargeAlone(ctx, pieces)
	if err != nil {
		return nil, err
	}
	f.advance(pieces)
	size := volumeOf(pieces)
	count(f.by.Rates, f.by.Principal, size.records)
	s.Metrics.count(size)
	return r.frameOf(f.response(pieces, state), size.memory), nil
}

// framesForProxy returns the limit of a proxy that takes frames. It decodes those that its clients do not take.
func (f *fetchCall) framesForProxy() catalog.FrameLimit {
	frames := catalog.AnyFrames
	frames.WithStamps = f.req.GetWithStamps()
	return frames
}

// response encodes a FetchResponse, without copying the records. Without pieces it is a heartbeat.
func (f *fetchCall) response(pieces []catalog.Piece, state record.CleanState) [][]byte {
	var out [][]byte
	visible := f.topic.Position // a frame lies below it, but batches may have arrived since the lookup
	for _, p := range pieces {
		if p.Frame != nil {
			out = append(out, fetchedFrameHead(p.Frame), p.Frame.Data)
			continue
		}
		out = record.AppendFetched(out, p.Batches)
		for i := range p.Batches {
			visible = max(visible, p.Batches[i].PositionAfter())
		}
	}
	rest := &nodev1.FetchResponse{Visible: uint64(visible), TopicId: f.topic.ID}
	if state.HasKeys {
		rest.CleanOffset = new(uint64(state.Clean))
		rest.Horizon = uint64(state.Horizon)
		rest.DecidedAt = uint64(state.DecidedAt)
	}
	return append(out, call.AppendMessage(nil, rest))
}

func (f *fetchCall) heartbeatMessage() *call.Frame {
	return &call.Frame{Out: f.response(nil, record.CleanState{})}
}

// FetchTopicStream handles Node.FetchTopicStream.
func (s *Service) FetchTopicStream(req *nodev1.FetchRequest, stream grpc.ServerStream) error {
	f, err := s.beginFetch(stream.Context(), req)
	if err != nil {
		return err
	}
	if len(req.GetWholeRequest()) > 0 {
		return s.fetchWhole(stream, f)
	}
	f.takesFrames = req.GetWithCompressed()
	heartbeat := f.heartbeat()
	waits := false // the first message goes out at once, to report the topic's id
	return s.followTopic(stream, &f.readCall, req.GetMinPosition(), progress.WaitOf(req.GetWaitMs()), func(ctx context.Context, snd *call.Sender) error {
		if waits {
			if err := f.waitFor(ctx, f.offset, heartbeat); err != nil {
				return err
			}
		}
		waits = true
		return s.sendFetched(ctx, snd, f, heartbeat)
	})
}

// sendFetched sends the next batches. It sends a heartbeat if there are none, or if the caller's rate, memory or the bucket
// allows none within the heartbeat interval.
func (s *Service) sendFetched(ctx context.Context, snd *call.Sender, f *fetchCall, heartbeat time.Duration) (err error) {
	canSend := f.offset < f.topic.ReadEnd()
	if canSend {
		canSend, err = f.by.Rates.WaitRead(ctx, f.by.Principal, heartbeat)
		if err != nil {
			return err
		}
	}
	var r Buffer
	if canSend {
		bounded, cancel := context.WithTimeout(ctx, heartbeat)
		canSend = r.Reserve(bounded, f.readBytes()) == nil
		cancel()
	}
	if !canSend {
		// A proxy takes a silent node for a failed one.
		return snd.Send(f.heartbeatMessage())
	}
	out, err := s.nextFetchResponse(ctx, f, &r, (*throttle.Throttle).ChargeStreamed)
	r.Free()
	if pack.IsPending(err) {
		bounded, cancel := context.WithTimeout(ctx, heartbeat)
		defer cancel()
		_ = wait.For(bounded, pack.InBucket(err).Done) // the next step reads again
		out = f.heartbeatMessage()
	} else if err != nil {
		return err
	}
	return snd.Send(out)
}
