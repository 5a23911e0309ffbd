package consumer

import (
	"context"
	"slices"
	"sync"
	"time"

	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wait"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/relay"
	"github.com/logd-io/logd/pkg/record"
)

const (
	// groupBytes bounds the total size of the requests in a group.
	groupBytes = 256 << 10
	// longestGather bounds how long a group waits for the next acks of the workers that were just answered.
	longestGather = 4 * time.Millisecond
)

// gatherer combines concurrent acks for a node into one call of Node.Finish.
type gatherer struct {
	relay *relay.Relay

	mu    sync.Mutex    // guards lines, and their groups until they are sent
	lines map[way]*line // each has a goroutine
}

// way is the principal and the node that the acks of a group share.
type way struct {
	principal string
	node      grpc.ClientConnInterface
}

// line queues the acks for one principal and node while the previous group is in flight.
type line struct {
	waiting []*ack
	enough  int           // gathering ends when this many acks wait
	full    chan struct{} // capacity 1: signals that enough acks may be waiting
}

// ack is one client's request.
type ack struct {
	request []byte
	group   *group // nil while the ack waits in its line
	place   int    // its index in the group
	done    chan struct{}
}

// group is one call of Node.Finish.
type group struct {
	acks    []*ack
	callers int // that still wait; guarded by gatherer.mu
	cancel  context.CancelFunc
	resp    *nodev1.FinishResponse // set with err before the acks are done
	err     error
}

// ask returns the node's answer to an encoded AckRequest, or the error that a separate call would have returned.
func (g *gatherer) ask(ctx context.Context, to way, request []byte) (answer, error) {
	a := &ack{request: request, done: make(chan struct{})}
	if !g.join(to, a) {
		return answer{}, apierr.Draining{}
	}
	select {
	case <-a.done:
		return a.group.answer(a.place)
	case <-ctx.Done():
		g.leave(to, a)
		return answer{}, status.FromContextError(ctx.Err()).Err()
	}
}

// join adds the ack to its line. It returns false if the proxy is closed.
func (g *gatherer) join(to way, a *ack) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	l := g.lines[to]
	if l == nil {
		l = &line{full: make(chan struct{}, 1)}
		if !g.relay.Go(func() { g.serve(to, l) }) {
			return false
		}
		g.lines[to] = l
	}
	if l.waiting = append(l.waiting, a); len(l.waiting) == l.enough {
		wait.Wake(l.full)
	}
	return true
}

// leave removes the ack from its line, or stops waiting for its group. The last caller to leave a group cancels the
// group's call.
func (g *gatherer) leave(to way, a *ack) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if a.group == nil {
		l := g.lines[to]
		l.waiting = slices.DeleteFunc(l.waiting, func(other *ack) bool { return other == a })
	} else if a.group.callers--; a.group.callers == 0 {
		a.group.cancel()
	}
}

// serve sends one group after the other, until no ack waits.
func (g *gatherer) serve(to way, l *line) {
	base, node := relay.ForPrincipal(context.Background(), to.principal), nodev1.NewNodeClient(to.node)
	for {
		ctx, cancel := context.WithCancel(g.relay.ForCluster(base))
		gr := &group{cancel: cancel}
		req, began := g.fill(to, l, gr), time.Now()
		if req == nil {
			cancel()
			return
		}
		gr.resp, gr.err = node.Finish(ctx, req)
		cancel()
		g.answerAndGather(l, gr, time.Since(began))
	}
}

// fill moves the first acks of l into gr, and returns their request. If there are none, it ends the line and
// returns nil.
func (g *gatherer) fill(to way, l *line, gr *group) *nodev1.FinishRequest {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(l.waiting) == 0 {
		delete(g.lines, to)
		return nil
	}
	req, size := new(nodev1.FinishRequest), 0
	for i, a := range l.waiting {
		if size += len(a.request); size > groupBytes || i == record.MaxFinishes {
			break
		}
		a.group, a.place = gr, i
		gr.acks, req.Acks = append(gr.acks, a), append(req.Acks, a.request)
	}
	gr.callers, l.enough, l.waiting = len(gr.acks), 0, slices.Delete(l.waiting, 0, len(gr.acks))
	select {
	case <-l.full:
	default:
	}
	return req
}

// answerAndGather answers the acks of gr. It then waits briefly for their workers' next acks, at most as long as the group's call
// took. Otherwise two halves of the workers would take turns, and each would wait for the other's commit.
func (g *gatherer) answerAndGather(l *line, gr *group, took time.Duration) {
	g.mu.Lock()
	l.enough = min(len(l.waiting)+len(gr.acks), record.MaxFinishes)
	isFull := len(l.waiting) >= l.enough
	g.mu.Unlock()
	for _, a := range gr.acks {
		close(a.done)
	}
	if isFull {
		return
	}
	timer := time.NewTimer(min(took, longestGather))
	defer timer.Stop()
	select {
	case <-l.full:
	case <-timer.C:
	}
}

// answer returns the outcome of the ack with the given index in the group.
func (gr *group) answer(place int) (answer, error) {
	if gr.err != nil {
		return answer{}, gr.err
	}
	all := gr.resp.GetAnswers()
	if len(all) != len(gr.acks) {
		return answer{}, status.Errorf(codes.Internal, "the leader sent %d answers for %d acks", len(all), len(gr.acks))
	}
	if len(all[place].GetStatus()) == 0 {
		return answer{mem.SliceBuffer(all[place].GetResponse()), record.Position(gr.resp.GetPosition())}, nil
	}
	var refusal spb.Status
	if err := proto.Unmarshal(all[place].GetStatus(), &refusal); err != nil || refusal.GetCode() == 0 {
		return answer{}, status.Error(codes.Internal, "the leader sent a malformed status")
	}
	return answer{}, status.ErrorProto(&refusal)
}
