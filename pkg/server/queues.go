package server

import (
	"context"
	"errors"
	"math"
	"strconv"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/rpc/apiconf"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/dispatch"
	"github.com/logd-io/logd/pkg/replica/entry"
)

// queueRequest is a request that names a queue.
type queueRequest interface {
	GetTopic() string
	GetQueue() string
}

func queueOf(req queueRequest) record.Consumer {
	return record.Consumer{Topic: req.GetTopic(), Name: req.GetQueue(), Queue: true}
}

// receive answers Topics.Receive.
func (s *Server) receive(ctx context.Context, in *frame) (*frame, error) {
	var req logv1.ReceiveRequest
	if err := in.decode(&req); err != nil {
		return nil, err
	}
	in.longPoll = req.GetWaitMs() > 0
	name := queueOf(&req)
	by, err := s.permitConsumer(ctx, name)
	if err != nil {
		return nil, err
	}
	s.auditFirstUse(by, name)
	return s.longPoll(ctx, by, req.GetWaitMs(), func(ctx context.Context, wait time.Duration) (pollAnswer, error) {
		ask := dispatch.ReceiveRequest{Worker: req.GetWorker(), Max: int(min(req.GetMaxRecords(), math.MaxInt32)), Wait: wait}
		if limit := metadata.ValueFromIncomingContext(ctx, record.MetadataSizeLimit); len(limit) > 0 {
			ask.SizeLimit, _ = strconv.Atoi(limit[0]) // anything else is no limit
		}
		got, position, err := s.replica.Consumers().Receive(ctx, by.dispatchCaller(name), name, ask)
		if errors.Is(err, dispatch.ErrTooLarge) {
			err = status.Error(codes.ResourceExhausted, err.Error())
		}
		response, read := encodeDeliveries(got, record.AppendDelivery)
		return pollAnswer{response, read, position}, err
	})
}

// encodeDeliveries encodes each delivery with the given function. It also returns the total size of their records.
func encodeDeliveries(got []dispatch.Delivery, add func(b, rec []byte, receipt *record.Mark, lease time.Duration) []byte) (b []byte, read int) {
	overhead := 0
	for i := range got {
		read += len(got[i].Record)
		overhead += len(got[i].Receipt.Topic) + len(got[i].Receipt.Name) + responseOverhead
	}
	b = make([]byte, 0, read+overhead)
	for i := range got {
		b = add(b, got[i].Record, &got[i].Receipt, got[i].Lease)
	}
	return b, read
}

// SetQueue creates a queue or changes its settings.
func (t *topicsServer) SetQueue(ctx context.Context, req *logv1.SetQueueRequest) (*logv1.Queue, error) {
	change := dispatch.Change{Op: entry.Configure, Offset: (*record.Offset)(req.Offset)}
	if req.GetCreate() {
		change.Op = entry.Ensure
	}
	var err error
	if change.QueueConfig, change.Fields, err = apiconf.FromQueueSettings(req.GetSettings()); err != nil {
		return nil, err
	}
	c, err := t.s.changeConsumer(ctx, queueOf(req), change, "create", req.GetCreate(), "settings", req.GetSettings().String())
	if err != nil {
		return nil, err
	}
	return c.asQueue(), nil
}

// DeleteQueue deletes a queue.
func (t *topicsServer) DeleteQueue(ctx context.Context, req *logv1.DeleteQueueRequest) (*logv1.DeleteQueueResponse, error) {
	_, err := t.s.changeConsumer(ctx, queueOf(req), dispatch.Change{Op: entry.Remove})
	return &logv1.DeleteQueueResponse{}, err
}

// ListQueues returns a page of queues.
func (t *topicsServer) ListQueues(ctx context.Context, req *logv1.ListConsumersRequest) (*logv1.ListQueuesResponse, error) {
	var page []*logv1.Queue
	more, err := t.s.listConsumers(ctx, req, true, func(c consumerState) { page = append(page, c.asQueue()) })
	return &logv1.ListQueuesResponse{Queues: page, More: more}, err
}

func (c consumerState) asQueue() *logv1.Queue {
	return &logv1.Queue{
		Topic: c.Topic, Name: c.Name, Settings: apiconf.QueueSettings(c.QueueConfig),
		FirstOpen: uint64(c.FirstOpen()), Lag: c.lag.Records, LagMs: uint64(c.lag.Age.Milliseconds()),
		InFlight: uint32(c.InFlight), Waiting: uint32(c.Waiting), Dead: c.Dead, Skipped: c.Skipped + c.lag.Gone,
	}
}
