package server

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/limits/throttle"
	"github.com/logd-io/logd/internal/rpc/recorderr"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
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
	req     nodev1.FetchRequest
	named   bool   // the request names the topic
	cluster string // the cluster id, set for a backup
}

// parseFetch returns the read that a FetchRequest asks for.
func (s *Server) parseFetch(by caller, in []byte, named bool) (f *fetchCall, err error) {
	f = &fetchCall{named: named}
	if err := proto.Unmarshal(in, &f.req); err != nil {
		return nil, recorderr.Refusal("", err)
	}
	f.readCall, err = s.readForProxy(by, &f.req, named)
	f.id, f.offset, f.linearizable = f.req.GetTopicId(), record.Offset(f.req.GetOffset()), f.req.GetLinearizable()
	return f, err
}

// fetch returns the handler of Node.FetchTopic if named is true, and otherwise that of Node.Fetch.
func (s *Server) fetch(named bool) frameHandler {
	return func(ctx context.Context, req *frame) (*frame, error) {
		f, err := s.parseFetch(callerOf(ctx), req.in, named)
		if err != nil {
			return nil, err
		}
		out, err := s.fetchOnce(ctx, f)
		return out, f.translateError(err)
	}
}

func (s *Server) fetchOnce(ctx context.Context, f *fetchCall) (*frame, error) {
	if f.req.GetForBackup() {
		return nil, apierr.Invalid{Field: "for_backup", Why: "is for a stream, not for a single read"}
	}
	if err := f.by.rates.CheckRead(f.by.principal); err != nil {
		return nil, err
	}
	left, err := f.open(ctx, f.req.GetMinPosition(), waitOf(f.req.GetWaitMs()))
	if err != nil {
		return nil, err
	}
	if err := f.awaitRecord(ctx, left, !f.linearizable); err != nil {
		return nil, err
	}
	var r readBuffer
	defer r.free()
	if err := r.reserveBriefly(ctx, fetchBytes(f.req.GetMaxBytes())); err != nil {
		return nil, err
	}
	if err := s.recheckGrant(f.by); err != nil {
		return nil, err
	}
	return s.nextFetchResponse(f, &r, (*throttle.Throttle).ChargeRead)
}

// nextFetchResponse returns a response with the batches from f.offset on, and moves f.offset past them. The callback
// counts their size against the caller's rate limit.
func (s *Server) nextFetchResponse(f *fetchCall, r *readBuffer, count func(t *throttle.Throttle, principal string, n int)) (*frame, error) {
	batches, err := s.read(f.topic, f.offset, fetchBytes(f.req.GetMaxBytes()), r)
	if err != nil {
		return nil, err
	}
	f.offset = batches[len(batches)-1].Next()
	count(f.by.rates, f.by.principal, recordBytes(batches))
	return r.frameOf(f.response(batches), recordBytes(batches)), nil
}

// response encodes a FetchResponse, with positions or offsets as the caller expects. Without batches it is a
// heartbeat.
func (f *fetchCall) response(batches []record.Batch) [][]byte {
	next := record.Position(f.wireProgress())
	for i := range batches {
		b := &batches[i]
		if !f.positions {
			b.Position = record.Position(b.First)
		}
		next = max(next, b.PositionAfter())
	}
	if f.named {
		return record.TopicFetchResponse(batches, next, f.topic.ID, f.cluster)
	}
	lowest, _ := f.topics.Lowest(f.topic) // damage at the beginning does not stop a reader elsewhere
	return record.FetchResponse(batches, next, lowest, f.cluster)
}

// fetchStream returns the handler of Node.FetchTopicStream if named is true, and otherwise that of
// Node.FetchStream.
func (s *Server) fetchStream(named bool) streamHandler {
	return func(stream grpc.ServerStream) error {
		in := new(frame)
		if err := stream.RecvMsg(in); err != nil {
			return err
		}
		f, err := s.parseFetch(callerOf(stream.Context()), in.in, named)
		if err != nil {
			return err
		}
		if f.req.GetForBackup() {
			if f.cluster = s.view().ClusterID; f.cluster == "" {
				return apierr.Draining{} // the node may be about to join a cluster
			}
			if err := s.refusePartialBackup(); err != nil && !named {
				return err
			}
		}
		heartbeat := defaultHeartbeat
		if ms := f.req.GetHeartbeatMs(); ms != 0 {
			heartbeat = min(max(millis(ms), minHeartbeat), maxWait)
		}
		waits := !named // for a named topic, send the first message at once, to report the topic's id
		return s.followTopic(stream, &f.readCall, f.req.GetMinPosition(), waitOf(f.req.GetWaitMs()), func(ctx context.Context, snd *sender) error {
			if waits {
				if err := f.waitFor(ctx, f.offset, heartbeat); err != nil {
					return err
				}
			}
			waits = true
			return s.sendFetched(ctx, snd, f, heartbeat)
		})
	}
}

// sendFetched sends the next batches. It sends a heartbeat if there are none, or if the caller's rate or memory
// allows none within the heartbeat interval.
func (s *Server) sendFetched(ctx context.Context, snd *sender, f *fetchCall, heartbeat time.Duration) (err error) {
	canSend := f.offset < f.topic.Next
	if canSend {
		if canSend, err = f.by.rates.WaitRead(ctx, f.by.principal, heartbeat); err != nil {
			return err
		}
	}
	var r readBuffer
	if canSend {
		bounded, cancel := context.WithTimeout(ctx, heartbeat)
		canSend = r.reserve(bounded, fetchBytes(f.req.GetMaxBytes())) == nil
		cancel()
	}
	if !canSend {
		return snd.send(&frame{out: f.response(nil)})
	}
	out, err := s.nextFetchResponse(f, &r, (*throttle.Throttle).ChargeStreamed)
	r.free()
	if err != nil {
		return err
	}
	return snd.send(out)
}

// followTopic runs a stream that reads a topic, for as long as the caller has the right on that topic. It opens q
// within the given time limit, and then calls the step function repeatedly until it fails.
func (s *Server) followTopic(stream grpc.ServerStream, q *readCall, seen uint64, timeout time.Duration, step func(context.Context, *sender) error) error {
	if err := record.CheckStreamRead(q.linearizable); err != nil {
		return recorderr.ToAPI(err)
	}
	return s.serveReadStream(q.by.wrapStream(stream), func(ctx context.Context, snd *sender) error {
		left, err := q.open(ctx, seen, timeout)
		if err == nil {
			err = q.awaitStart(ctx, q.offset, left)
		}
		for err == nil {
			if err = step(ctx, snd); err == nil && ctx.Err() != nil {
				err = context.Cause(ctx)
			}
		}
		return q.translateError(err)
	})
}

// serveReadStream runs the callback to serve a stream that reads, and sends the stream's headers at once. It cancels
// the callback's context with DRAINING when the server stops, and with PERMISSION_DENIED when the caller loses its
// right. This takes effect after the message or burst under way.
func (s *Server) serveReadStream(stream grpc.ServerStream, work func(context.Context, *sender) error) error {
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(errEnded)
	if err := stream.SendHeader(nil); err != nil {
		return err
	}
	snd := newSender(stream)
	onEnd := func(why error) (cut bool) {
		cancel(why)
		return errors.As(why, new(apierr.PermissionDenied))
	}
	return s.supervise(snd, apierr.Overloaded{RetryAfter: time.Second}, onEnd, func() error {
		err := work(ctx, snd)
		if errors.Is(err, context.Canceled) {
			return context.Cause(ctx)
		}
		return err
	})
}
