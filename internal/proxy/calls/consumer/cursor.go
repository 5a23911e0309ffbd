package consumer

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"time"

	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/proxy/calls/leader"
	"github.com/logd-io/logd/internal/wire/batched"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// BatchReader reads from the followers what the leader has granted. consume.Service has the details.
type BatchReader interface {
	ReadCursorBatch(ctx context.Context, principal string, req *logv1.TopicConsumeRequest, bookmark string, index uint64, servedBy *string,
	) ([]byte, record.Position, error)
}

// Consume handles Topics.Consume with a cursor. It changes req.
func (svc *Service) Consume(ctx context.Context, req *logv1.TopicConsumeRequest, followers BatchReader, servedBy *string) (any, error) {
	principal, err := svc.relay.AdmitRead(ctx)
	if err != nil {
		return nil, err
	}
	req.WithHoles = true // a leader of protocol 6 refuses a proxy that omits it
	f := fetch{Call: svc.call(leader.Read, servedBy), method: logv1.Topics_Consume_FullMethodName, req: req, waitMs: &req.WaitMs}
	defer f.reply.Free()
	// With its id, a retry gets the records of a lost response again, and does not wait for the turn that it has taken itself.
	f.metadata = []string{record.MetadataReader, strconv.FormatUint(uint64(rand.Uint32()|1), 10)}
	resp, err := svc.inSession(ctx, principal, func() (a response, err error) {
		if req.GetMaxRecords() > 1 {
			a, err = f.askForBatch(ctx, principal, req, followers)
		} else {
			a, err = f.ask(ctx, principal)
		}
		svc.relay.CountServed(*servedBy, batched.CountRecords(a.bytes()))
		return a, err
	})
	if errors.Is(err, errNoRecord) {
		return &logv1.ConsumeResponse{Done: req.GetDone()}, nil
	}
	return resp, err
}

// askForBatch is ask, but reads the records from a follower if the leader only grants their start.
func (f *fetch) askForBatch(ctx context.Context, principal string, req *logv1.TopicConsumeRequest, followers BatchReader) (response, error) {
	waitMs, began := req.GetWaitMs(), time.Now()
	withoutOffer := f.metadata
	f.metadata = append(f.metadata, record.MetadataBatchStart, "1")
	granted, err := f.ask(ctx, principal)
	start := f.trailer.Get(record.MetadataBatchStart)
	if err != nil || len(start) != 2 {
		return granted, err
	}
	granted.message.Free()
	index, err := strconv.ParseUint(start[1], 10, 64)
	if err != nil {
		return response{}, err
	}
	batch, position, err := followers.ReadCursorBatch(ctx, principal, req, start[0], index, f.ServedBy)
	if err != nil || batch != nil {
		return response{mem.SliceBuffer(batch), max(granted.position, position)}, err
	}
	// The unread offsets were holes, or are deleted. The leader passes them, and waits for the rest of the time.
	if waitMs > 0 {
		req.WaitMs = uint32(max(int64(waitMs)-time.Since(began).Milliseconds(), 1))
	}
	f.metadata = withoutOffer
	return f.ask(ctx, principal)
}
