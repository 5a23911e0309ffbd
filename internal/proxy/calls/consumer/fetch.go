package consumer

import (
	"context"
	"errors"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/calls/session"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/wire/batched"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

const (
	// finalAttemptTimeout is the timeout of the final attempt after a drain has interrupted a call's wait (see
	// fetch.finalAttempt).
	finalAttemptTimeout = time.Second
	// responseBytes is the memory of the largest response, in frames and in one piece. The leader adds records to a
	// response until it has 1 MiB, so it can have nearly two.
	responseBytes = 4 << 20
)

// The numbers of the field deliveries, in a ReceiveResponse and in an AckResponse.
const receivedJobsField, nextJobsField = 1, 2

// errNoRecord says that the client's deadline is near, and no record has come.
var errNoRecord = errors.New("no record arrived before the deadline")

// Receive handles Topics.Receive. It changes req.
func (svc *Service) Receive(ctx context.Context, req *logv1.ReceiveRequest, servedBy *string) (any, error) {
	principal, err := svc.relay.AdmitRead(ctx)
	if err != nil {
		return nil, err
	}
	f := fetch{Call: svc.call(leader.Read, servedBy), method: logv1.Topics_Receive_FullMethodName, req: req, waitMs: &req.WaitMs}
	f.unnamed = svc.nameCall(principal, req.GetTopic(), req.GetQueue(), &req.Worker)
	defer f.reply.Free()
	resp, err := svc.inSession(ctx, principal, func() (response, error) {
		a, err := f.ask(ctx, principal)
		jobs := batched.CountMessages(a.bytes(), receivedJobsField)
		if !f.unnamed.settle(ctx, jobs) {
			a.message.Free()
			return response{}, status.FromContextError(ctx.Err()).Err()
		}
		svc.relay.CountServed(*servedBy, jobs)
		return a, err
	})
	if errors.Is(err, errNoRecord) {
		return new(logv1.ReceiveResponse), nil
	}
	return resp, err
}

// fetch is a call that asks the leader for records, and may wait for them.
type fetch struct {
	leader.Call
	method    string
	req       any
	waitMs    *uint32   // in req
	waitUntil time.Time // the end of the wait; zero: req stays as it is
	sizeLimit grpc.CallOption
	metadata  []string // further keys and values for the leader
	unnamed   *unnamedCall

	reply   relay.ReceivedMessage
	trailer metadata.MD
}

// read returns the leader's response to f as bytes.
func (svc *Service) read(ctx context.Context, f *fetch) (any, error) {
	principal, err := svc.relay.AdmitRead(ctx)
	if err != nil {
		return nil, err
	}
	defer f.reply.Free()
	return svc.inSession(ctx, principal, func() (response, error) { return f.ask(ctx, principal) })
}

// ask returns the leader's response.
func (f *fetch) ask(ctx context.Context, principal string) (response, error) {
	f.sizeLimit = nil
	f.waitUntil = time.Time{}
	err := f.Relay.FetchWithin(ctx, responseBytes, *f.waitMs > 0, func(limit grpc.CallOption) error {
		if f.sizeLimit != nil { // the first response was too large, so its records are there
			*f.waitMs = 0
			f.waitUntil = time.Time{}
		}
		f.sizeLimit = limit
		wait := time.Duration(*f.waitMs) * time.Millisecond
		if wait == 0 || wait > record.MaxWait { // the leader refuses the latter
			return f.Run(ctx, principal, f.attempt)
		}
		return relay.WithPushback(ctx, f.await(ctx, principal, wait))
	})
	if err != nil {
		return response{}, err
	}
	return f.take(), nil
}

// response is the leader's encoded response.
type response struct {
	message  mem.Buffer
	position record.Position // the leader's position; 0: not reported
}

// bytes returns nil for the response of a call that has failed.
func (a response) bytes() []byte {
	if a.message == nil {
		return nil
	}
	return a.message.ReadOnlyData()
}

func (a response) encoded() *relay.EncodedMessage {
	return &relay.EncodedMessage{Data: mem.BufferSlice{a.message}}
}

// take returns the response to the last attempt, whose memory the caller has to free.
func (f *fetch) take() response {
	position, _ := session.FromTrailer(f.trailer)
	return response{f.reply.Take(), position}
}

// inSession runs the given function as a read in the client's session, and returns its encoded response.
func (svc *Service) inSession(ctx context.Context, principal string, ask func() (response, error)) (any, error) {
	s, _, err := svc.sessions.Of(ctx, principal)
	if err != nil {
		return nil, err
	}
	sent, _, err := svc.sessions.Sent(ctx)
	if err != nil {
		return nil, err
	}
	defer svc.sessions.SetHeader(ctx, s, sent)
	a, err := ask()
	if err != nil {
		return nil, err
	}
	svc.noteRead(principal, s, a)
	return a.encoded(), nil
}

// noteRead counts the response's bytes towards the principal's read rate, and advances the session.
func (svc *Service) noteRead(principal string, s *session.Session, a response) {
	svc.relay.Rates.ChargeRead(principal, a.message.Len())
	if a.position > 0 {
		s.Learn(a.position) // the node has made sure that it leads
	}
}

// await repeats f until a leader has responded. The given duration bounds how long all attempts together wait for a
// record.
func (f *fetch) await(clientCtx context.Context, principal string, wait time.Duration) error {
	timeout, granted := wait+f.Relay.HoldTimeout, wait
	if deadline, ok := clientCtx.Deadline(); ok {
		timeout = min(timeout, relay.LessMargin(time.Until(deadline)))
		// The leader must respond before the client gives up, or it would lease records that nobody receives.
		granted = min(wait, relay.LessMargin(timeout))
	}
	f.waitUntil = time.Now().Add(granted)
	ctx, cancel := context.WithTimeout(clientCtx, timeout)
	defer cancel()
	defer context.AfterFunc(f.Relay.Draining(), cancel)()
	err := f.Repeat(ctx, principal, f.attempt)
	switch {
	case err == nil || ctx.Err() == nil || clientCtx.Err() != nil:
		return err
	case f.Relay.Draining().Err() != nil:
		return f.finalAttempt(clientCtx, principal)
	case granted < wait && *f.ServedBy != "":
		return errNoRecord
	}
	return err
}

// finalAttempt asks once more without a wait, since a drain may have cut off a response with leased records.
func (f *fetch) finalAttempt(ctx context.Context, principal string) error {
	ctx, cancel := context.WithTimeout(ctx, finalAttemptTimeout)
	defer cancel()
	f.waitUntil = time.Now()
	if f.Relay.Tables.Load().Leader != nil {
		if err := f.Repeat(ctx, principal, f.attempt); err == nil || relay.IsTooLarge(err) {
			return err
		}
	}
	return relay.ErrStopping
}

// attempt asks one leader, with the remaining wait.
func (f *fetch) attempt(ctx context.Context, conn grpc.ClientConnInterface) error {
	opts := append(make([]grpc.CallOption, 0, 5), relay.NodeCodec(), f.sizeLimit, grpc.StaticMethod(), grpc.Trailer(&f.trailer))
	if !f.waitUntil.IsZero() {
		*f.waitMs = uint32(max(time.Until(f.waitUntil)+time.Millisecond-1, 0).Milliseconds())
		opts = append(opts, route.LongRunningOption{})
	}
	if f.sizeLimit == relay.SmallOnly {
		ctx = metadata.AppendToOutgoingContext(ctx, record.MetadataSizeLimit, strconv.Itoa(relay.SmallResponseBytes))
	}
	if f.metadata != nil {
		ctx = metadata.AppendToOutgoingContext(ctx, f.metadata...)
	}
	err := conn.Invoke(ctx, f.method, f.req, &f.reply, opts...)
	f.unnamed.noteAttempt(err)
	return err
}
