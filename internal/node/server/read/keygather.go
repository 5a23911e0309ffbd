package read

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/node/server/call"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	maxGathered = 64
	// serialTime is how long the reads of a call share one goroutine, and wait for each other's results. A goroutine and a
	// message for each read would cost more than most reads.
	serialTime = time.Millisecond
	// gatheredBytes is the size at which a response takes no more results.
	gatheredBytes = 64 << 10

	readsField protowire.Number = 1 // of a GatherKeysRequest
)

// gatherCall is a call of Node.GatherKeys.
type gatherCall struct {
	s       *Service
	by      call.Caller
	errs    call.Errors
	began   time.Time
	readers sync.WaitGroup
	results chan gatheredResult // has capacity for all, so no read waits for the sender
}

type gatheredRead struct {
	*nodev1.GatheredRead
	index int
	call  *keyCall
}

type gatheredResult struct {
	message *nodev1.GatheredResult
	memory  membudget.Reservation
}

// GatherKeys returns the handler of Node.GatherKeys.
func (s *Service) GatherKeys(errs call.Errors) func(grpc.ServerStream) error {
	return func(stream grpc.ServerStream) error {
		reads, err := receiveReads(stream)
		if err != nil {
			return err
		}
		// Each read may get a goroutine, so it counts like a call of its own.
		memory := membudget.From(stream.Context()).Reserve(membudget.Calls)
		defer memory.Release()
		if err := memory.Require((len(reads) - 1) * membudget.CallBytes); err != nil {
			return err
		}
		ctx, cancel := context.WithCancel(stream.Context())
		g := &gatherCall{s: s, by: call.CallerOf(ctx), errs: errs, began: time.Now(), results: make(chan gatheredResult, len(reads))}
		defer g.close()
		defer cancel()
		g.start(ctx, reads)
		return g.send(stream)
	}
}

func receiveReads(stream grpc.ServerStream) ([]*nodev1.GatheredRead, error) {
	in := new(call.Frame)
	if err := stream.RecvMsg(in); err != nil {
		return nil, err
	}
	req := new(nodev1.GatherKeysRequest)
	// Decoded, tiny reads take many times the size of the request.
	count := countFields(in.In, readsField)
	if count <= maxGathered {
		if err := in.Decode(req); err != nil {
			return nil, err
		}
		count = len(req.GetReads())
	}
	if count == 0 || count > maxGathered {
		return nil, apierr.Invalid{Field: "reads", Why: fmt.Sprintf("the request has %d reads; give 1 to %d in each", count, maxGathered)}
	}
	return req.GetReads(), nil
}

// start returns once each read has finished or has a goroutine of its own.
func (g *gatherCall) start(ctx context.Context, reads []*nodev1.GatheredRead) {
	queue := make(chan gatheredRead, len(reads))
	for i, req := range reads {
		k, err := g.admit(i, req.GetFetch())
		r := gatheredRead{req, i, k}
		switch {
		case err != nil:
			g.finish(ctx, r, nil, err)
		case k.linearizable || req.GetFetch().GetMinPosition() > uint64(g.s.Progress.NextPosition()): // it waits for the leader
			g.readers.Go(func() { g.run(ctx, r) })
		default:
			queue <- r
		}
	}
	close(queue)
	serial, endSerial := context.WithTimeout(ctx, serialTime)
	defer endSerial()
	g.readers.Go(func() {
		defer endSerial()
		for r := range queue {
			g.run(ctx, r)
		}
	})
	<-serial.Done()
	// The disk, the bucket or a scan is holding up any reads that are left.
	for r := range queue {
		g.readers.Go(func() { g.run(ctx, r) })
	}
}

// admit checks a read's rate and permission.
func (g *gatherCall) admit(index int, req *nodev1.FetchKeyRequest) (*keyCall, error) {
	if index > 0 { // the server has counted the call itself
		if err := g.by.Rates.Call(g.by.Principal); err != nil {
			return nil, err
		}
	}
	return g.s.parseForProxy(g.by, req)
}

func (g *gatherCall) run(ctx context.Context, r gatheredRead) {
	if r.GetTimeoutMs() > 0 {
		bounded, cancel := context.WithDeadline(ctx, g.began.Add(call.Millis(r.GetTimeoutMs())))
		defer cancel()
		ctx = bounded
	}
	resp, err := r.call.respondToProxy(ctx, r.GetFetch().GetMinPosition())
	g.finish(ctx, r, resp, err)
}

// finish queues the result of a read.
func (g *gatherCall) finish(ctx context.Context, r gatheredRead, resp *nodev1.FetchKeyResponse, err error) {
	result := gatheredResult{&nodev1.GatheredResult{Index: uint32(r.index)}, membudget.From(ctx).Reserve(membudget.Responses)}
	switch size := len(resp.GetResponse()); {
	case err != nil:
		refusal := status.Convert(g.errs.StatusFor(g.by, nodev1.Node_GatherKeys_FullMethodName, err))
		result.message.Error, _ = proto.Marshal(refusal.Proto()) // the proxy takes a result without content for a failure
	case r.GetMaxBytes() > 0 && uint32(size) > r.GetMaxBytes():
		result.message.TooLarge = true
	default:
		result.message.Fetched = resp
		result.memory.Set(size)
	}
	g.results <- result
}

// send sends each result as soon as it exists.
func (g *gatherCall) send(stream grpc.ServerStream) error {
	memory := membudget.From(stream.Context()).Reserve(membudget.Responses)
	defer memory.Release()
	resp := new(nodev1.GatherKeysResponse)
	for range cap(g.results) {
		result := <-g.results
		resp.Results = append(resp.Results, result.message)
		memory.Set(memory.Size() + result.memory.Size())
		result.memory.Release()
		if len(g.results) > 0 && memory.Size() < gatheredBytes {
			continue
		}
		if err := stream.SendMsg(resp); err != nil {
			return err
		}
		memory.Release()
		resp = new(nodev1.GatherKeysResponse)
	}
	return nil
}

// close waits for the reads, and frees the results that were not sent.
func (g *gatherCall) close() {
	g.readers.Wait()
	close(g.results)
	for result := range g.results {
		result.memory.Release()
	}
}
