package consumer

import (
	"context"
	"crypto/rand"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// These bound the releases that run in the background. The jobs of a release that is dropped wait until their leases expire.
const (
	maxReleases    = 4096
	releaseTimeout = time.Minute
	releaseGrace   = time.Second // once the proxy stops
	maxNameBytes   = 1024        // of a topic and a queue; longer ones are invalid
)

// unnamedCall is a call that leases jobs, and for which the proxy has made up the worker name. With that name, a retry gets the
// jobs of a lost response again. The client cannot do that, so the proxy must release the jobs that it does not hand over.
// All methods do nothing on nil, which stands for a call with the client's own name.
type unnamedCall struct {
	svc                             *Service
	principal, topic, queue, worker string
	mayHoldJobs                     bool // an attempt has ended without saying what it has leased
}

// nameCall fills in *worker if that is empty. Otherwise it returns nil.
func (svc *Service) nameCall(principal, topic, queue string, worker *string) *unnamedCall {
	if *worker != "" {
		return nil
	}
	*worker = rand.Text()
	return &unnamedCall{svc: svc, principal: principal, topic: topic, queue: queue, worker: *worker}
}

// noteAttempt takes the outcome of one call to a leader.
func (u *unnamedCall) noteAttempt(err error) {
	if u != nil && err != nil && !hasLeasedNothing(err) {
		u.mayHoldJobs = true
	}
}

// hasLeasedNothing reports whether err is a refusal that comes before any lease. A node may lose its leadership, or stop, while it
// commits one.
func hasLeasedNothing(err error) bool {
	switch apierr.ReasonOf(err) {
	case apierr.ReasonNotLeader, apierr.ReasonOutcomeUnknown, apierr.ReasonDraining, apierr.ReasonNotRead:
		return false
	case "":
		return relay.IsTooLarge(err)
	default:
		return true
	}
}

// unsentWatcher is the transport of a call that may still fail after its handler, as HTTP does while it waits for memory.
type unsentWatcher interface{ OnUnsent(func()) }

// settle takes the number of jobs in the call's response, which is 0 after an error. It returns false if the client has left, and
// the response must be dropped because its jobs are released.
func (u *unnamedCall) settle(ctx context.Context, jobs int) (maySend bool) {
	switch {
	case u == nil:
	case jobs == 0:
		if u.mayHoldJobs {
			u.release()
		}
	case ctx.Err() != nil:
		u.release()
		return false
	default:
		if transport, ok := grpc.ServerTransportStreamFromContext(ctx).(unsentWatcher); ok {
			transport.OnUnsent(u.release)
		}
	}
	return true
}

// release asks the leader to release the call's jobs. It does not wait.
func (u *unnamedCall) release() {
	if u == nil || len(u.topic)+len(u.queue) > maxNameBytes || !u.svc.releases.TryAcquire(1) {
		return
	}
	r := u.svc.relay
	r.Go(func() {
		defer u.svc.releases.Release(1)
		ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
		defer cancel()
		defer context.AfterFunc(r.Ending(), func() {
			wait.SleepUnless(releaseGrace, ctx.Done())
			cancel()
		})()
		call := leader.Call{Relay: r, Kind: leader.Repeatable, ServedBy: new(string), NoHoldTimeout: true, AwaitsRate: true}
		if err := call.Repeat(ctx, u.principal, releaseLost(&logv1.ReleaseRequest{Topic: u.topic, Queue: u.queue}, u.worker)); err != nil {
			r.Logger.Debug("the jobs of a lost response, if any, wait for their leases", "topic", u.topic, "queue", u.queue, "err", err)
		}
	})
}

// releaseLost returns the attempt that releases a worker's jobs. req is a ReleaseRequest without receipts.
func releaseLost(req any, worker string) leader.Attempt {
	return func(ctx context.Context, conn grpc.ClientConnInterface) error {
		ctx = metadata.AppendToOutgoingContext(ctx, record.MetadataLostWorker, worker)
		return conn.Invoke(ctx, logv1.Jobs_Release_FullMethodName, req, new(logv1.AckResponse), grpc.StaticMethod())
	}
}
