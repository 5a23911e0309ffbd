package produce

import (
	"context"
	"crypto/rand"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/calls/session"
	"github.com/logd-io/logd/internal/wire/joberr"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// This file goes when no cluster upgrades from v0.5.0 any more. A leader of that release ignores the due time of a part, and
// would run the job at once. So in format 5, jobs travel as the client's own unary call.

// jobPartsFormat is the first format in which every leader takes jobs on an append stream.
const jobPartsFormat = 6

// mayHaveOldLeader reports whether the cluster is not known to have jobPartsFormat. A format never falls, so a batch with jobs is
// not resent to such a leader either.
func (svc *Service) mayHaveOldLeader() bool { return svc.relay.Tables.Load().Format < jobPartsFormat }

// scheduleByCall is Schedule without the appender.
func (svc *Service) scheduleByCall(ctx context.Context, req *relay.ReceivedMessage, servedBy *string) (*logv1.ProduceBatchResponse, error) {
	c := jobCall{svc: svc, method: logv1.Jobs_Schedule_FullMethodName, message: req.Take()}
	defer c.message.Free()
	if err := c.admit(ctx, record.ParseSchedule); err != nil {
		return nil, relay.WithPushback(ctx, err)
	}
	var resp logv1.ProduceBatchResponse
	err := c.run(ctx, servedBy, func(send func(resp any) error) error { return send(&resp) })
	if !c.hasClientID {
		resp.Duplicate = false // only this call has used the id
	}
	return &resp, err
}

// addJobsByCall is AddJobs without the appender. Where only some jobs have request ids, the leader derives the others' from the call's.
func (svc *Service) addJobsByCall(ctx context.Context, req *relay.ReceivedMessage, servedBy *string) (*logv1.AddJobsResponse, error) {
	c := jobCall{svc: svc, method: logv1.Jobs_Add_FullMethodName, message: req.Take()}
	defer c.message.Free()
	var ids []string
	var count int
	err := c.admit(ctx, func(req []byte, limit int) (parts []record.Part, err error) {
		parts, ids, err = record.ParseAddJobs(req, limit)
		count = len(parts)
		return parts, err
	})
	if err != nil {
		return nil, relay.WithPushback(ctx, err)
	}
	if c.hasClientID && ids != nil {
		return nil, joberr.ErrTwoKindsOfID
	}
	var attempts joberr.Attempts
	err = c.run(ctx, servedBy, func(send func(resp any) error) error {
		var resp logv1.AddJobsResponse
		err := send(&resp)
		return attempts.Note(count, &resp, err, isNotSent)
	})
	// Once some jobs may be appended, a refusal of the whole call would be untrue.
	if attempts.Results == nil {
		return nil, err
	}
	for i, r := range attempts.Results {
		if !c.hasClientID && (ids == nil || ids[i] == "") {
			r.Duplicate = false // only this call has used the id
		}
	}
	return &logv1.AddJobsResponse{Results: attempts.Results}, nil
}

// jobCall is a write of the service Jobs. A request id takes the place of the appender's sequence numbers.
type jobCall struct {
	svc     *Service
	method  string
	message mem.Buffer

	// admit sets these fields:
	principal   string
	requestID   string // of all attempts
	hasClientID bool   // false: requestID is random
}

// admit checks the caller and the message.
func (c *jobCall) admit(ctx context.Context, parse func(req []byte, limit int) ([]record.Part, error)) (err error) {
	c.principal, err = c.svc.relay.Principal(ctx)
	if err != nil {
		return err
	}
	if _, err := parse(c.message.ReadOnlyData(), c.svc.cfg.MaxRecordBytes); err != nil {
		return recorderr.Refusal("", err)
	}
	ids := metadata.ValueFromIncomingContext(ctx, record.MetadataRequestID)
	c.hasClientID = len(ids) > 0
	if !c.hasClientID {
		// Without a request id, a retry at the next leader could append the jobs twice.
		ids = []string{rand.Text()}
	}
	c.requestID, err = record.OneID(ids)
	if err != nil {
		return apierr.Invalid{Field: record.MetadataRequestID, Why: err.Error()}
	}
	return relay.RateLimitError(c.svc.relay.Rates.Produce(c.principal, c.message.Len()))
}

// run calls attempt until a leader has decided. Its function send makes the call at the current leader.
func (c *jobCall) run(ctx context.Context, servedBy *string, attempt func(send func(resp any) error) error) error {
	s, _, err := c.svc.sessions.Of(ctx, c.principal)
	if err != nil {
		return err
	}
	var hasAdvanced, endsWithVerdict bool
	call := leader.Call{Relay: c.svc.relay, Kind: leader.Repeatable, ServedBy: servedBy}
	err = call.Run(ctx, c.principal, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		var trailer metadata.MD
		err := attempt(func(resp any) error {
			c.message.Ref() // gRPC frees what it sends
			return conn.Invoke(metadata.AppendToOutgoingContext(ctx, record.MetadataRawRequestID, c.requestID), c.method,
				&relay.EncodedMessage{Data: mem.BufferSlice{c.message}}, resp, relay.NodeCodec(), grpc.StaticMethod(), grpc.Trailer(&trailer))
		})
		position, isVerdict := session.FromTrailer(trailer)
		if isVerdict {
			s.Advance(position)
			hasAdvanced = true
		}
		endsWithVerdict = isVerdict
		return err
	})
	if hasAdvanced {
		c.svc.sessions.SetHeader(ctx, s, 0)
	}
	// Only the state machine's verdict has a position. Any other refusal says nothing about earlier attempts.
	mayBeAppended := call.IsOutcomeUnknown() && !endsWithVerdict
	if err != nil && mayBeAppended && !isUnknown(err) {
		return fmt.Errorf("%w; a retry was refused: %s", apierr.OutcomeUnknown{}, err.Error())
	}
	return err
}
