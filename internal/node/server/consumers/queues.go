package consumers

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/rpc/lockstep"
	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// queueRequest is a request that names a queue.
type queueRequest interface {
	GetTopic() string
	GetQueue() string
}

func queueOf(req queueRequest) target {
	return targetOf(record.Consumer{Topic: req.GetTopic(), Name: req.GetQueue(), Queue: true})
}

// Receive handles Topics.Receive.
func (s *Service) Receive(ctx context.Context, in *call.Frame) (*call.Frame, error) {
	var req logv1.ReceiveRequest
	if err := in.Decode(&req); err != nil {
		return nil, err
	}
	in.LongPoll = req.GetWaitMs() > 0
	name := queueOf(&req)
	by, err := s.permitWhole(ctx, name)
	if err != nil {
		return nil, err
	}
	return s.longPoll(ctx, by, req.GetWaitMs(), func(ctx context.Context, wait time.Duration) (pollResult, error) {
		ask := dispatch.ReceiveRequest{Worker: req.GetWorker(), Process: req.GetProcess(), Max: int(min(req.GetMaxRecords(), math.MaxInt32)), Wait: wait}
		ask.LargeLimit = call.LargeLimit(ctx)
		if limit := metadata.ValueFromIncomingContext(ctx, record.MetadataSizeLimit); len(limit) > 0 {
			ask.SizeLimit, _ = strconv.Atoi(limit[0]) // anything else is no limit
		}
		receive := s.Replica.Consumers().Receive
		if name.isBare() {
			receive = s.Replica.Consumers().ReceiveAny
		}
		caller := dispatchCaller(by, name)
		caller.Origin = originOf(ctx)
		got, position, err := receive(ctx, caller, name.Consumer, ask)
		if errors.Is(err, dispatch.ErrTooLarge) {
			err = status.Error(codes.ResourceExhausted, err.Error())
		}
		response, read := encodeDeliveries(got, record.AppendDelivery)
		return pollResult{response, read, position}, err
	})
}

// encodeDeliveries encodes each delivery with the given function. It also returns the total size of their records.
func encodeDeliveries(got []dispatch.Delivery, add func(b, rec []byte, receipt *record.Mark, lease time.Duration, namesPartition bool) []byte) (b []byte, read int) {
	overhead := 0
	for i := range got {
		read += len(got[i].Record)
		overhead += len(got[i].Receipt.Topic) + len(got[i].Receipt.Name) + responseOverhead
	}
	b = make([]byte, 0, read+overhead)
	for i := range got {
		b = add(b, got[i].Record, &got[i].Receipt, got[i].Lease, got[i].NamesPartition)
	}
	return b, read
}

// SetQueue creates a queue or changes its settings.
func (s *Service) SetQueue(ctx context.Context, req *logv1.SetQueueRequest) (*logv1.Queue, error) {
	change := dispatch.Change{Op: entry.Configure, Offset: (*record.Offset)(req.Offset), Time: req.Time}
	if req.GetCreate() {
		change.Op = entry.Ensure
	}
	var err error
	change.QueueConfig, change.Fields, err = apiconf.FromQueueSettings(req.GetSettings())
	if err != nil {
		return nil, err
	}
	if apiconf.HasCron(req.GetSettings()) {
		// The leader will append records for the caller. Empty values need no permission, since clients send back what they have read.
		if _, err := s.permitWhole(ctx, queueOf(req), authz.Produce); err != nil {
			return nil, err
		}
	}
	settings := fmt.Sprintf("%.2000s", req.GetSettings()) // for the audit line, before anything has checked the length of cron
	c, err := s.changeConsumer(ctx, queueOf(req), change, "create", req.GetCreate(), "settings", settings)
	if err != nil {
		return nil, err
	}
	return s.describeQueue(c), nil
}

// DeleteQueue deletes a queue.
func (s *Service) DeleteQueue(ctx context.Context, req *logv1.DeleteQueueRequest) (*logv1.DeleteQueueResponse, error) {
	_, err := s.changeConsumer(ctx, queueOf(req), dispatch.Change{Op: entry.Remove})
	return &logv1.DeleteQueueResponse{}, err
}

// ListQueues returns a page of queues.
func (s *Service) ListQueues(ctx context.Context, req *logv1.ListConsumersRequest) (*logv1.ListQueuesResponse, error) {
	var page []*logv1.Queue
	more, err := s.listConsumers(ctx, req, true, func(c consumerState) { page = append(page, s.describeQueue(c)) })
	return &logv1.ListQueuesResponse{Queues: page, More: more}, err
}

func (s *Service) describeQueue(c consumerState) *logv1.Queue {
	parts := c.partitions
	if parts == nil {
		parts = []consumerState{c}
	}
	var n jobs.Counts
	var dead, skipped uint64
	var paused []uint32
	for _, part := range parts {
		for state, count := range s.Replica.Consumers().Counts(part.Consumer, part.lag) {
			n[state] += count
		}
		dead += part.Dead
		skipped += part.Skipped
		if _, partition, _ := record.SplitPartition(part.Topic); part.Paused {
			paused = append(paused, uint32(partition))
		}
	}
	q := &logv1.Queue{
		Topic: c.shownTopic, Name: c.Name, Settings: apiconf.QueueSettings(c.QueueConfig),
		Partitions: uint32(len(c.partitions)), Lag: c.lag.Records, LagMs: uint64(c.lag.Age.Milliseconds()), Held: c.lag.Held,
		InFlight: uint32(c.InFlight), Waiting: uint32(c.IdleWorkers()), Dead: dead, Skipped: skipped + c.lag.Gone,
		Jobs: &logv1.JobCounts{
			Ready: n[jobs.Ready], Scheduled: n[jobs.Scheduled], Delayed: n[jobs.Delayed], Leased: n[jobs.Leased], Blocked: n[jobs.Blocked], Dead: n[jobs.Dead],
		},
	}
	if len(paused) < len(parts) {
		q.Settings.Paused = new(false)
		q.PausedPartitions = slices.Sorted(slices.Values(paused))
	}
	if c.partitions == nil {
		q.FirstOpen = uint64(c.FirstOpen())
		q.FirstTrackedLetter = new(uint64(c.FirstLetter))
	}
	if next, ok := dispatch.NextTick(c.Consumer); ok {
		q.NextTick = next.UnixNano()
	}
	return q
}

var (
	ackActions = map[logv1.AckAction]dispatch.Action{
		logv1.AckAction_ACK_ACTION_UNSPECIFIED: dispatch.Done,
		logv1.AckAction_ACK_ACTION_DONE:        dispatch.Done,
		logv1.AckAction_ACK_ACTION_RETRY:       dispatch.Retry,
		logv1.AckAction_ACK_ACTION_GIVE_UP:     dispatch.GiveUp,
		logv1.AckAction_ACK_ACTION_EXTEND:      dispatch.Extend,
	}
	ackResults = map[machine.Verdict]logv1.AckResult{
		machine.Accepted:    logv1.AckResult_ACK_RESULT_OK,
		machine.AlreadyDone: logv1.AckResult_ACK_RESULT_ALREADY_DONE,
		machine.Stale:       logv1.AckResult_ACK_RESULT_STALE,
	}
)

// ackCall is a call of Topics.Ack, and its response.
type ackCall struct {
	dispatch.Finish
	req    logv1.AckRequest
	action dispatch.Action
	lease  time.Duration // the new lease, if the action is Extend
}

// Ack handles Topics.Ack.
func (s *Service) Ack(ctx context.Context, in *call.Frame) (*call.Frame, error) {
	out, position, err := s.handleAck(ctx, in)
	if position > 0 {
		s.Progress.SetTrailer(ctx, position)
	}
	return out, err
}

// AckStream handles Topics.AckStream.
func (s *Service) AckStream(stream grpc.ServerStream) error {
	ctx := stream.Context()
	by := call.CallerOf(stream.Context())
	snd := call.NewSender(stream)
	stop, end := context.WithCancelCause(ctx)
	defer end(call.ErrEnded)
	handle := func(in *call.Frame) error {
		if err := by.Rates.Call(by.Principal); err != nil {
			return err
		}
		out, _, err := s.handleAck(ctx, in)
		if err != nil {
			return err
		}
		return snd.Send(out)
	}
	onEnd := func(why error) (cut bool) {
		end(why)
		return true
	}
	// A response that is stuck belongs to an acknowledgement that has taken effect, so the error is no refusal.
	return s.Streams.Supervise(snd, apierr.OutcomeUnknown{}, onEnd,
		func() error { return lockstep.Serve(stop, stream, s.Streams.Go, handle) })
}

// handleAck carries out a request. If the response has records, position is this node's next position.
func (s *Service) handleAck(ctx context.Context, in *call.Frame) (_ *call.Frame, position record.Position, _ error) {
	by := call.CallerOf(ctx)
	c := new(ackCall)
	if err := s.parseAck(ctx, in, c); err != nil {
		return nil, 0, err
	}
	if c.action == dispatch.Done {
		position = s.Replica.Consumers().Finish(ctx, by.Principal, &c.Finish)
	} else {
		c.Verdicts, c.lease, c.Err = s.ack(ctx, queueOf(&c.req), dispatch.Ack{
			Receipts: c.Receipts, Action: c.action, Delay: call.Millis(c.req.GetDelayMs()), UseBackoff: c.req.GetDelayMs() == 0, Reason: c.req.GetReason(),
		})
	}
	response, err := c.response(by)
	return call.Response(response), position, err
}

func (s *Service) ack(ctx context.Context, name target, a dispatch.Ack) ([]machine.Verdict, time.Duration, error) {
	if a.Action == dispatch.Extend {
		a.Holder = &dispatch.Holder{Principal: call.CallerOf(ctx).Principal, Origin: originOf(ctx)}
	}
	if name.isBare() {
		return s.Replica.Consumers().AckAny(ctx, name.Consumer, a)
	}
	return s.Replica.Consumers().Ack(ctx, name.Consumer, a)
}

// Finish handles the calls of Topics.Ack that a proxy has gathered for one principal.
func (s *Service) Finish(ctx context.Context, req *nodev1.FinishRequest) (*nodev1.FinishResponse, error) {
	acks := req.GetAcks()
	if len(acks) == 0 || len(acks) > record.MaxFinishes {
		return nil, apierr.Invalid{Field: "acks", Why: fmt.Sprintf("1 to %d, not %d", record.MaxFinishes, len(acks))}
	}
	by := call.CallerOf(ctx)
	calls := make([]ackCall, len(acks))
	all := make([]*dispatch.Finish, len(acks))
	for i := range calls {
		c := &calls[i]
		all[i] = &c.Finish
		if i > 0 { // the interceptor has counted the first call against the rate limit
			c.Err = by.Rates.Call(by.Principal)
		}
		if c.Err == nil {
			c.Err = s.parseAck(ctx, &call.Frame{In: acks[i]}, c)
		}
		if c.Err == nil && c.action != dispatch.Done {
			c.Err = apierr.Invalid{Field: "action", Why: "Finish takes only the action done"}
		}
	}
	position := s.Replica.Consumers().Finish(ctx, by.Principal, all...)
	resp := &nodev1.FinishResponse{Position: uint64(position), Answers: make([]*nodev1.FinishAnswer, len(acks))}
	for i := range calls {
		response, err := calls[i].response(by)
		resp.Answers[i] = &nodev1.FinishAnswer{Response: response}
		if err == nil {
			continue
		}
		// Each call gets its own status. An error for the whole request would hide that the others have taken effect.
		refusal := status.Convert(s.Errors.StatusFor(by, nodev1.Node_Finish_FullMethodName, err))
		resp.Answers[i].Status, err = proto.Marshal(refusal.Proto())
		if err != nil {
			return nil, err
		}
	}
	return resp, nil
}

// parseAck decodes a request into c, and returns an error if the request is refused. If the caller lacks the permission to
// receive or is over its read rate, the acknowledgement proceeds, but leases no further records.
func (s *Service) parseAck(ctx context.Context, in *call.Frame, c *ackCall) error {
	req := &c.req
	if err := in.Decode(req); err != nil {
		return err
	}
	action, known := ackActions[req.GetAction()]
	switch {
	case !known:
		// Guessing at a newer client's action could finish a job that it wanted to keep.
		return apierr.Invalid{Field: "action", Why: fmt.Sprintf("this node knows no action %d", req.GetAction())}
	case req.GetDelayMs() != 0 && action != dispatch.Retry: // a client that forgot to set Retry would finish the record
		return apierr.Invalid{Field: "delay_ms", Why: "only the action retry has a delay"}
	case call.Millis(req.GetDelayMs()) > record.MaxLease:
		return apierr.Invalid{Field: "delay_ms", Why: fmt.Sprintf("must be from 0 to %s, not %s; Jobs.Retry takes longer delays", record.MaxLease, call.Millis(req.GetDelayMs()))}
	case req.GetNextRecords() != 0 && action != dispatch.Done:
		return apierr.Invalid{Field: "next_records", Why: "only the action done leases further records"}
	}
	c.action = action
	name := queueOf(req)
	c.Queue = name.Consumer
	c.IsBare = name.isBare()
	c.Receipts = req.GetReceipts()
	c.Worker = req.GetWorker()
	c.Process = req.GetProcess()
	c.LargeLimit = call.LargeLimit(ctx)
	by, err := s.permitWhole(ctx, name)
	if err != nil || req.GetNextRecords() == 0 {
		return err
	}
	// Without these checks, the permission to acknowledge would be enough to receive records, and at any rate.
	if by.Grant.Can(c.Queue.Topic, authz.Receive) && by.Rates.CheckRead(by.Principal) == nil {
		c.Next = int(min(req.GetNextRecords(), math.MaxInt32))
		c.Origin = originOf(ctx)
	}
	return nil
}

// response returns the encoded AckResponse, and counts its records as read.
func (c *ackCall) response(by call.Caller) ([]byte, error) {
	if c.Err != nil {
		return nil, c.Err
	}
	response, read := encodeDeliveries(c.Deliveries, record.AppendNextDelivery)
	if read > 0 {
		by.Rates.ChargeRead(by.Principal, read)
	}
	return proto.MarshalOptions{}.MarshalAppend(response, &logv1.AckResponse{Results: resultsOf(c.Verdicts), LeaseMs: uint32(c.lease.Milliseconds())})
}

func resultsOf(verdicts []machine.Verdict) []logv1.AckResult {
	results := make([]logv1.AckResult, len(verdicts))
	for i, v := range verdicts {
		results[i] = ackResults[v]
	}
	return results
}
