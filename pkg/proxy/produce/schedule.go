package produce

import (
	"context"
	"crypto/rand"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/rpc/recorderr"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/proxy/leader"
	"github.com/logd-io/logd/pkg/proxy/relay"
	"github.com/logd-io/logd/pkg/proxy/session"
	"github.com/logd-io/logd/pkg/record"
)

// Schedule handles log.v1.Jobs/Schedule. It uses no appender: the parts of an append stream have no due time.
// A request id takes the place of the sequence numbers.
func (svc *Service) Schedule(ctx context.Context, req *relay.ReceivedMessage, servedBy *string) (*logv1.ProduceBatchResponse, error) {
	message := req.Take()
	defer message.Free()
	principal, id, err := svc.admitSchedule(ctx, message.ReadOnlyData())
	if err != nil {
		return nil, relay.WithPushback(ctx, err)
	}
	s, _, err := svc.sessions.Of(ctx, principal)
	if err != nil {
		return nil, err
	}
	var resp logv1.ProduceBatchResponse
	var trailer metadata.MD
	c := leader.Call{Relay: svc.relay, Kind: leader.Repeatable, ServedBy: servedBy}
	err = c.Run(ctx, principal, func(ctx context.Context, conn grpc.ClientConnInterface) error {
		message.Ref() // gRPC frees what it sends
		return conn.Invoke(metadata.AppendToOutgoingContext(ctx, record.MetadataRawRequestID, id), logv1.Jobs_Schedule_FullMethodName,
			&relay.EncodedMessage{Data: mem.BufferSlice{message}}, &resp, relay.NodeCodec(), grpc.StaticMethod(), grpc.Trailer(&trailer))
	})
	// Only the state machine's verdict has a position. Any other refusal says nothing about earlier attempts.
	if position, isVerdict := session.FromTrailer(trailer); isVerdict {
		s.Advance(position)
		svc.sessions.SetHeader(ctx, s, 0)
	} else if err != nil && c.IsOutcomeUnknown() && !isUnknown(err) {
		err = fmt.Errorf("%w; a retry was refused: %s", apierr.OutcomeUnknown{}, err.Error())
	}
	return &resp, err
}

// admitSchedule checks an encoded ScheduleRequest, and returns its principal and the request id for all its attempts.
func (svc *Service) admitSchedule(ctx context.Context, req []byte) (principal, id string, err error) {
	principal, err = svc.relay.Principal(ctx)
	if err != nil {
		return "", "", err
	}
	if _, err := record.ParseSchedule(req, svc.cfg.MaxRecordBytes); err != nil {
		return "", "", recorderr.Refusal("", err)
	}
	// Without a request id, a retry at the next leader could schedule the job twice.
	if ids := metadata.ValueFromIncomingContext(ctx, record.MetadataRequestID); len(ids) == 0 {
		id = rand.Text()
	} else {
		id, err = record.OneID(ids)
	}
	if err != nil {
		return "", "", apierr.Invalid{Field: record.MetadataRequestID, Why: err.Error()}
	}
	return principal, id, relay.RateLimitError(svc.relay.Rates.Produce(principal, len(req)))
}
