package consumer

import (
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// maxGroupBytes bounds the total size of the requests in a group.
	maxGroupBytes = 256 << 10
	// maxGatherTime bounds how long a group waits for the next acks of the workers that just got their responses.
	maxGatherTime = 4 * time.Millisecond
)

// gatherer combines concurrent acks for a node into one call of Node.Finish.
type gatherer struct {
	relay *relay.Relay

	mu     sync.Mutex             // guards the queues, and their groups until they are sent
	queues map[queueKey]*ackQueue // each has a goroutine
}

// queueKey is the principal and the node that the acks of a group share.
type queueKey struct {
	principal string
	node      grpc.ClientConnInterface
}

// ackQueue queues the acks for one principal and node while the previous group is in flight.
type ackQueue struct {
	waiting []*ack
	target  int           // gathering ends when this many acks wait
	full    chan struct{} // capacity 1: signals that enough acks may be waiting
}

// ack is one client's request.
type ack struct {
	request      []byte
	wantsRecords bool
	group        *group // nil while the ack waits in its queue
	index        int    // its index in the group
	done         chan struct{}
}

// group is one call of Node.Finish.
type group struct {
	acks    []*ack
	callers int // the number of callers that still wait; guarded by gatherer.mu
	cancel  context.CancelFunc
	resp    *nodev1.FinishResponse // set with err before the acks are done
	err     error
}

// submit returns the node's response to an encoded AckRequest, or the error that a separate call would have returned.
func (g *gatherer) submit(ctx context.Context, key queueKey, request []byte, wantsRecords bool) (response, error) {
	a := &ack{request: request, wantsRecords: wantsRecords, done: make(chan struct{})}
	if !g.join(key, a) {
		return response{}, relay.ErrStopping
	}
	select {
	case <-a.done:
		return a.group.response(a.index)
	case <-ctx.Done():
		g.leave(key, a)
		return response{}, status.FromContextError(ctx.Err()).Err()
	}
}

// join adds the ack to its queue. It returns false if the proxy is closed.
func (g *gatherer) join(key queueKey, a *ack) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	q := g.queues[key]
	if q == nil {
		q = &ackQueue{full: make(chan struct{}, 1)}
		if !g.relay.Go(func() { g.serve(key, q) }) {
			return false
		}
		g.queues[key] = q
	}
	q.waiting = append(q.waiting, a)
	if len(q.waiting) == q.target {
		wait.Wake(q.full)
	}
	return true
}

// leave removes the ack from its queue, or stops waiting for its group. The last caller to leave a group cancels the
// group's call.
func (g *gatherer) leave(key queueKey, a *ack) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if a.group == nil {
		q := g.queues[key]
		q.waiting = slices.DeleteFunc(q.waiting, func(other *ack) bool { return other == a })
		return
	}
	a.group.callers--
	// The call also carries the acks of other clients, which must not fail with this one.
	if a.group.callers == 0 {
		a.group.cancel()
	}
}

// serve sends one group after the other, until no ack waits.
func (g *gatherer) serve(key queueKey, q *ackQueue) {
	base := relay.ForPrincipal(context.Background(), key.principal)
	node := nodev1.NewNodeClient(key.node)
	for {
		ctx, cancel := context.WithCancel(g.relay.ForCluster(base))
		gr := &group{cancel: cancel}
		req := g.fill(key, q, gr)
		began := time.Now()
		if req == nil {
			cancel()
			return
		}
		memory := reserveForNext(g.relay, key.principal, slices.ContainsFunc(gr.acks, func(a *ack) bool { return a.wantsRecords }))
		gr.resp, gr.err = node.Finish(ctx, req)
		memory.Release()
		cancel()
		g.respondAndGather(q, gr, time.Since(began))
	}
}

// fill moves the first acks of q into gr, and returns their request. If there are none, it removes the queue and
// returns nil.
func (g *gatherer) fill(key queueKey, q *ackQueue, gr *group) *nodev1.FinishRequest {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(q.waiting) == 0 {
		// The queue goes under the lock that join takes, or an ack could join a queue without a goroutine.
		delete(g.queues, key)
		return nil
	}
	req := new(nodev1.FinishRequest)
	size := 0
	for i, a := range q.waiting {
		size += len(a.request)
		if size > maxGroupBytes || i == record.MaxFinishes {
			break
		}
		a.group, a.index = gr, i
		gr.acks = append(gr.acks, a)
		req.Acks = append(req.Acks, a.request)
	}
	gr.callers = len(gr.acks)
	q.target = 0
	q.waiting = slices.Delete(q.waiting, 0, len(gr.acks))
	// A signal left over from this group would cut the next gathering short.
	select {
	case <-q.full:
	default:
	}
	return req
}

// respondAndGather responds to the acks of gr. It then waits briefly for their workers' next acks, at most as long as the
// group's call took. Otherwise two halves of the workers would take turns, and each would wait for the other's commit.
func (g *gatherer) respondAndGather(q *ackQueue, gr *group, took time.Duration) {
	g.mu.Lock()
	q.target = min(len(q.waiting)+len(gr.acks), record.MaxFinishes)
	isFull := len(q.waiting) >= q.target
	g.mu.Unlock()
	for _, a := range gr.acks {
		close(a.done)
	}
	if !isFull {
		wait.SleepUnless(min(took, maxGatherTime), q.full)
	}
}

// response returns the outcome of the ack with the given index in the group.
func (gr *group) response(index int) (response, error) {
	if gr.err != nil {
		return response{}, gr.err
	}
	all := gr.resp.GetAnswers()
	if len(all) != len(gr.acks) {
		// Responses match acks by index, so a worker could get the leases of another.
		return response{}, status.Errorf(codes.Internal, "the leader sent %d responses for %d acks", len(all), len(gr.acks))
	}
	if len(all[index].GetStatus()) == 0 {
		return response{mem.SliceBuffer(all[index].GetResponse()), record.Position(gr.resp.GetPosition())}, nil
	}
	refusal, ok := relay.DecodeRefusal(all[index].GetStatus())
	if !ok {
		return response{}, status.Error(codes.Internal, "the leader sent a malformed status")
	}
	return response{}, refusal.Err()
}
