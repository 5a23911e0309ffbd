package consume

import (
	"context"
	"errors"
	"io"
	"math"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

var (
	errNoResult       = status.Error(codes.Internal, "the node sent no valid result for a read by key")
	errResultTooLarge = status.Error(codes.ResourceExhausted, "the response needs a reservation") // see relay.IsTooLarge
)

// keyGroup is the reads of one call of Node.GatherKeys. keyGatherer.mu guards it until the call begins.
type keyGroup struct {
	lane  keyLane
	up    route.Upstream
	reads []*gatheredRead // nil for one that has its outcome
	timer *time.Timer

	isAbandoned atomic.Bool        // a read has ended without its result
	users       atomic.Int64       // the reads that wait, and the lane until cancel is set
	cancel      context.CancelFunc // ends the call
}

type gatheredRead struct {
	request *nodev1.GatheredRead
	done    chan struct{} // closed when the next two are set
	got     *nodev1.FetchKeyResponse
	err     error
}

func newGatheredRead(ctx context.Context, req *nodev1.FetchKeyRequest, limit grpc.CallOption) *gatheredRead {
	read := &gatheredRead{request: &nodev1.GatheredRead{Fetch: req}, done: make(chan struct{})}
	deadline, _ := ctx.Deadline()
	read.request.TimeoutMs = uint32(min(max(time.Until(deadline).Milliseconds(), 1), math.MaxUint32))
	if size, ok := limit.(grpc.MaxRecvMsgSizeCallOption); ok {
		read.request.MaxBytes = uint32(size.MaxRecvMsgSize)
	}
	return read
}

// add adds a read, which its caller then awaits.
func (g *keyGroup) add(up route.Upstream, read *gatheredRead) {
	g.up = up
	g.reads = append(g.reads, read)
	g.users.Add(1)
}

func (g *keyGroup) await(ctx context.Context, read *gatheredRead) (*nodev1.FetchKeyResponse, error) {
	defer g.leave()
	select {
	case <-read.done:
		return read.got, read.err
	case <-ctx.Done():
		g.isAbandoned.Store(true)
		return nil, status.FromContextError(ctx.Err()).Err()
	}
}

// leave cancels a call whose remaining results nobody awaits. A complete call ends by itself, so that metrics count it as a success.
func (g *keyGroup) leave() {
	left := g.users.Add(-1)
	if left == 0 && g.isAbandoned.Load() {
		g.cancel()
	}
}

// call gives each read its outcome. It calls onResponse for each message of the node.
func (g *keyGroup) call(ctx context.Context, onResponse func()) {
	err := g.receive(ctx, onResponse)
	if errors.Is(err, io.EOF) {
		err = errNoResult
	}
	for _, read := range g.reads {
		if read != nil {
			read.err = err
			close(read.done)
		}
	}
}

// receive passes results on until the call ends, and returns why it has.
func (g *keyGroup) receive(ctx context.Context, onResponse func()) error {
	req := &nodev1.GatherKeysRequest{Reads: make([]*nodev1.GatheredRead, len(g.reads))}
	for i, read := range g.reads {
		req.Reads[i] = read.request
	}
	stream, err := nodev1.NewNodeClient(g.up.Conn()).GatherKeys(ctx, req)
	if err != nil {
		return err
	}
	for {
		resp, err := stream.Recv()
		if err != nil {
			return err
		}
		onResponse()
		for _, result := range resp.GetResults() {
			i := result.GetIndex()
			if i >= uint32(len(g.reads)) || g.reads[i] == nil {
				return errNoResult
			}
			read := g.reads[i]
			g.reads[i] = nil
			read.got, read.err = outcomeOf(result)
			close(read.done)
		}
	}
}

func outcomeOf(result *nodev1.GatheredResult) (*nodev1.FetchKeyResponse, error) {
	if result.GetFetched() != nil {
		return result.GetFetched(), nil
	}
	if result.GetTooLarge() {
		return nil, errResultTooLarge
	}
	if refusal, ok := relay.DecodeRefusal(result.GetError()); ok {
		return nil, refusal.Err()
	}
	// An empty response would tell the client that its key is absent.
	return nil, errNoResult
}
