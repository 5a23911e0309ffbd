package read

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	"github.com/logd-io/logd/pkg/apierr"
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

// readBytes returns the most that one read of the call takes from the disk.
func (f *fetchCall) readBytes() int { return max(fetchBytes(f.req.GetMaxBytes()), f.largestPart()) }

// heartbeat returns how long the call's stream may be silent.
func (f *fetchCall) heartbeat() time.Duration {
	if ms := f.req.GetHeartbeatMs(); ms != 0 {
		return min(max(call.Millis(ms), minHeartbeat), progress.MaxWait)
	}
	return defaultHeartbeat
}

// parseFetch returns the read that a FetchRequest asks for.
func (s *Service) parseFetch(by call.Caller, in []byte, named bool) (f *fetchCall, err error) {
	f = &fetchCall{named: named}
	if err := proto.Unmarshal(in, &f.req); err != nil {
		return nil, recorderr.Refusal("", err)
	}
	f.readCall, err = s.readForProxy(by, &f.req, named)
	f.id = f.req.GetTopicId()
	f.offset = record.Offset(f.req.GetOffset())
	f.linearizable = f.req.GetLinearizable()
	f.withHoles = f.req.GetWithHoles()
	return f, err
}

// Fetch returns the handler of Node.FetchTopic if named is true, and otherwise that of Node.Fetch.
func (s *Service) Fetch(named bool) func(context.Context, *call.Frame) (*call.Frame, error) {
	return func(ctx context.Context, req *call.Frame) (*call.Frame, error) {
		f, err := s.parseFetch(call.CallerOf(ctx), req.In, named)
		if err != nil {
			return nil, err
		}
		out, err := awaitForProxy(ctx, &f.readCall, func() (*call.Frame, error) { return s.fetchOnce(ctx, f) })
		return out, f.translateError(err)
	}
}

func (s *Service) fetchOnce(ctx context.Context, f *fetchCall) (*call.Frame, error) {
	if f.req.GetForBackup() {
		return nil, apierr.Invalid{Field: "for_backup", Why: "is for a stream, not for a single read"}
	}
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
		frames = catalog.MaxFrameBytes // the proxy decodes what is too large for its clients
	}
	pieces, state, err := f.read(r, fetchBytes(f.req.GetMaxBytes()), frames)
	if err != nil {
		return nil, err
	}
	pieces, err = f.withLargeAlone(ctx, pieces)
	if err != nil {
		return nil, err
	}
	if state.HasKeys && !f.withHoles {
		// An older caller would take a tombstone for an empty value, and a hole for corruption. It gets no frames.
		pieces[0].Batches = plainPrefix(pieces[0].Batches)
		if len(pieces[0].Batches) == 0 {
			return nil, RefuseOldReader(f.name, f.offset)
		}
	}
	f.offset = pieces[len(pieces)-1].Next()
	size := volumeOf(pieces)
	count(f.by.Rates, f.by.Principal, size.records)
	s.Metrics.count(size)
	return r.frameOf(state.AddToFetch(f.responseOf(pieces)), size.memory), nil
}

// responseOf is response for batches and frames. Encoded messages that follow each other are one message, in which the last
// value of a field counts. So each decoded piece is a response of its own, and an empty one follows a last frame.
func (f *fetchCall) responseOf(pieces []catalog.Piece) [][]byte {
	if len(pieces) == 1 && pieces[0].Frame == nil {
		return f.response(pieces[0].Batches)
	}
	out := make([][]byte, 0, 2*len(pieces)+2)
	for _, p := range pieces {
		if p.Frame != nil {
			out = append(out, fetchedFrameHead(p.Frame, f.positions), p.Frame.Data)
		} else {
			out = append(out, f.response(p.Batches)...)
		}
	}
	if pieces[len(pieces)-1].Frame != nil {
		out = append(out, f.response(nil)...) // the frames lie below the progress of the last lookup
	}
	return out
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
	lowest, _ := f.s.Catalog.Records.EstimateLowest(f.topic) // corruption at the beginning does not stop a reader elsewhere
	return record.FetchResponse(batches, next, lowest, f.cluster)
}

// FetchStream returns the handler of Node.FetchTopicStream if named is true, and otherwise that of
// Node.FetchStream.
func (s *Service) FetchStream(named bool) func(grpc.ServerStream) error {
	return func(stream grpc.ServerStream) error {
		in := new(call.Frame)
		if err := stream.RecvMsg(in); err != nil {
			return err
		}
		f, err := s.parseFetch(call.CallerOf(stream.Context()), in.In, named)
		if err != nil {
			return err
		}
		if named && len(f.req.GetWholeRequest()) > 0 {
			return s.fetchWhole(stream, f)
		}
		if f.req.GetForBackup() {
			f.cluster = s.Progress.ClusterID()
			if f.cluster == "" {
				return apierr.Draining{} // the node may be about to join a cluster
			}
			if err := s.refusePartialBackup(); err != nil && !named {
				return err
			}
		}
		// A frame may have tombstones, which a caller without with_holes does not know.
		f.takesFrames = f.req.GetWithCompressed() && f.withHoles
		heartbeat := f.heartbeat()
		waits := !named // for a named topic, send the first message at once, to report the topic's id
		return s.followTopic(stream, &f.readCall, f.req.GetMinPosition(), progress.WaitOf(f.req.GetWaitMs()), func(ctx context.Context, snd *call.Sender) error {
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
		return snd.Send(&call.Frame{Out: f.response(nil)})
	}
	out, err := s.nextFetchResponse(ctx, f, &r, (*throttle.Throttle).ChargeStreamed)
	r.Free()
	if pack.IsPending(err) {
		bounded, cancel := context.WithTimeout(ctx, heartbeat)
		defer cancel()
		_ = wait.For(bounded, pack.InBucket(err).Done) // the next step reads again
		out = &call.Frame{Out: f.response(nil)}
	} else if err != nil {
		return err
	}
	return snd.Send(out)
}

// refusePartialBackup refuses a backup by a version of logd that predates topics, if the backup would leave out a
// topic or a cursor.
func (s *Service) refusePartialBackup() error {
	topics, err := s.Catalog.List()
	if len(topics) > 1 || len(s.Catalog.Consumers.List()) > 0 {
		return apierr.Failed{Why: `the cluster has named topics or cursors, and this backup would have only the records of "default": use a logd of the nodes' version`}
	}
	return err
}
