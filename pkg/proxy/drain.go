package proxy

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// finalStatusTimeout is how long a client may take to read the final status of its calls.
const finalStatusTimeout = 2 * time.Second

// drainLeaderTimeout is the longest that a drain waits for a leader that calls need. It is longer than an
// election, and short enough for the whole stop to fit into the 10 s that Docker allows.
const drainLeaderTimeout = 5 * time.Second

// errDraining is the cause with which a drain ends a stream.
var errDraining = errors.New("the proxy is shutting down")

// drainServer stops the server in the order that the package comment gives. Endless streams end at once. Produces,
// unary calls and passed-through calls get the drain timeout. The channel serveDone is closed if the server has already
// stopped accepting connections.
func (p *Proxy) drainServer(serveDone <-chan struct{}) {
	p.draining.Store(true)
	p.log.Info("draining", "drain_delay", p.cfg.DrainDelay, "drain_timeout", p.cfg.DrainTimeout)
	// Health fails first, so that load balancers use the delay to move their clients.
	p.health.Shutdown()
	if p.cfg.DrainDelay > 0 {
		p.events.Addf("drain", events.Warning, "", "the proxy drains: it accepts new calls for another %v, so that clients have time to notice", p.cfg.DrainDelay)
		t := time.NewTimer(p.cfg.DrainDelay)
		select {
		case <-t.C:
		case <-serveDone:
		case <-p.abort:
		}
		t.Stop()
	}
	p.events.Addf("drain", events.Warning, "", "the proxy drains: it refuses new calls, ends consume streams, and gives produces and single calls %v to finish", p.cfg.DrainTimeout)
	// A health watch never ends by itself, and would keep its connection open.
	p.drainer.endWatchers(errDraining)

	done := make(chan struct{})
	go func() { // Drain closes the listener, sends GOAWAY and waits for all calls; we wait for it
		defer close(done)
		var others sync.WaitGroup
		others.Go(p.httpAPI.Drain)
		others.Go(p.kafka.Drain)
		p.server.Drain()
		others.Wait()
	}()
	// Clients that reconnect at once go elsewhere, since this proxy accepts no more connections.
	p.forward.Drain()
	ctx, cancel := context.WithTimeout(context.Background(), p.cfg.DrainTimeout)
	defer cancel()
	// Without a leader no held call can finish. Waiting out the whole timeout could get the process killed before the
	// clients have their outcomes.
	leaderless := time.AfterFunc(p.leaderTimeout, func() {
		held, _ := p.forward.Produces.Holding()
		if held >= p.leaderTimeout || p.holder.Load().Leader == nil {
			cancel()
		}
	})
	defer leaderless.Stop()
	for {
		if !p.drainer.open.wait(ctx, p.abort) {
			// Ending the calls first tells each client whether its record may be in the log. A closed connection would not
			// (X21).
			p.forward.EndStreams()
			p.drainer.endPassedThrough(errDraining)
			p.awaitServerDone(done)
			break
		}
		// A client may have sent a call before it received GOAWAY.
		p.awaitServerDone(done)
		if p.drainer.open.calls.Load() == 0 {
			break
		}
	}
	p.kafka.Close()
	p.httpAPI.Close()
	p.server.Close()
	<-done
	// The handler of an unread stream outlives its call, and must end before the data path closes (X8).
	p.bounds.unread.wait()
}

// awaitServerDone waits until the server is done, for at most finalStatusTimeout. A client that does not read would
// keep its connection open for ever.
func (p *Proxy) awaitServerDone(done <-chan struct{}) {
	t := time.NewTimer(finalStatusTimeout)
	defer t.Stop()
	select {
	case <-done:
	case <-t.C:
	case <-p.abort:
	}
}

// openCalls counts the calls that a drain waits for.
type openCalls struct {
	calls atomic.Int64
	idle  chan struct{} // capacity 1: signals that calls has dropped to 0
}

func (u *openCalls) enter() { u.calls.Add(1) }

func (u *openCalls) leave() {
	if u.calls.Add(-1) == 0 {
		wait.Wake(u.idle)
	}
}

// wait blocks until no call is open. It returns false if ctx ends or abort is closed first.
func (u *openCalls) wait(ctx context.Context, abort <-chan struct{}) bool {
	for u.calls.Load() > 0 {
		select {
		case <-u.idle:
		case <-ctx.Done():
			return false
		case <-abort:
			return false
		}
	}
	return true
}

// drainer ends the open streams in a drain. Health and reflection streams would stay for ever, so they end at
// once. Passed-through calls end when the drain stops waiting. Package forward ends its own streams.
type drainer struct {
	open                          openCalls       // excludes the streams that end at once
	watchers, passedThrough       context.Context //nolint:containedctx // events, not request contexts
	endWatchers, endPassedThrough context.CancelCauseFunc
}

func newDrainer() *drainer {
	e := &drainer{open: openCalls{idle: make(chan struct{}, 1)}}
	e.watchers, e.endWatchers = context.WithCancelCause(context.Background())
	e.passedThrough, e.endPassedThrough = context.WithCancelCause(context.Background())
	return e
}

func (e *drainer) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	end := e.passedThrough
	switch {
	case info.FullMethod == logv1.Log_ConsumeStream_FullMethodName, info.FullMethod == logv1.Topics_ConsumeStream_FullMethodName:
		return handler(srv, ss)
	case strings.HasPrefix(info.FullMethod, "/grpc."):
		end = e.watchers
	default:
		e.open.enter()
		defer e.open.leave()
		switch info.FullMethod {
		case logv1.Log_ProduceStream_FullMethodName, logv1.Topics_ProduceStream_FullMethodName, logv1.Topics_ProduceBatchStream_FullMethodName:
			// Package forward ends it after the outcomes. DRAINING from here would deny records that are in flight (X21).
			return handler(srv, ss)
		case logv1.Topics_AckStream_FullMethodName:
			return handler(srv, repeatableStream{ss, &e.open})
		}
	}
	ctx, cancel := context.WithCancelCause(ss.Context())
	defer cancel(nil)
	stop := context.AfterFunc(end, func() { cancel(errDraining) })
	defer stop()
	err := handler(srv, contextStream{ss, ctx})
	if err != nil && errors.Is(context.Cause(ctx), errDraining) {
		return relay.ErrStopping
	}
	return err
}

type contextStream struct {
	grpc.ServerStream
	ctx context.Context //nolint:containedctx // returned by Context
}

func (e contextStream) Context() context.Context { return e.ctx }

// repeatableStream is a stream whose requests the client may repeat. A drain therefore does not wait for the client to
// read the responses.
type repeatableStream struct {
	grpc.ServerStream
	open *openCalls
}

func (r repeatableStream) SendMsg(m any) error {
	r.open.leave()
	defer r.open.enter()
	return r.ServerStream.SendMsg(m)
}
