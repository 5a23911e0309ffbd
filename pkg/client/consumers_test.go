package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

var errAway = status.Error(codes.Unavailable, "connection refused")

// scene lets a test play the server of a client, in virtual time and without a connection.
type scene struct {
	*testing.T
	client *client.Client
	ctx    context.Context
	stop   context.CancelFunc
	calls  chan call
	ended  chan error
}

// call is a request that waits for its answer: a message or an error.
type call struct {
	req    any
	answer chan any
}

func play(t *testing.T, test func(*scene)) {
	testutil.Bubble(t, func(t *testing.T) {
		s := &scene{T: t, calls: make(chan call), ended: make(chan error, 1)}
		s.ctx, s.stop = context.WithCancel(t.Context())
		var err error
		s.client, err = client.Dial("/never/opened", nil,
			grpc.WithUnaryInterceptor(func(ctx context.Context, _ string, req, reply any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
				return (&playedCall{ctx: ctx, calls: s.calls, req: req}).RecvMsg(reply)
			}),
			grpc.WithStreamInterceptor(func(ctx context.Context, _ *grpc.StreamDesc, _ *grpc.ClientConn, _ string, _ grpc.Streamer, _ ...grpc.CallOption) (grpc.ClientStream, error) {
				return &playedCall{ctx: ctx, calls: s.calls}, nil
			}))
		require.NoError(t, err)
		defer s.client.Close()
		test(s)
	})
}

// playedCall asks the test for each of its answers.
type playedCall struct {
	grpc.ClientStream
	ctx   context.Context
	calls chan call
	req   any
}

func (p *playedCall) SendMsg(req any) error { p.req = req; return nil }
func (p *playedCall) CloseSend() error      { return nil }

func (p *playedCall) RecvMsg(reply any) error {
	for c, calls := (call{p.req, make(chan any, 1)}), p.calls; p.ctx.Err() == nil; calls = nil {
		select {
		case calls <- c:
		case <-p.ctx.Done():
		case answer := <-c.answer:
			if err, ok := answer.(error); ok {
				return err
			}
			proto.Merge(reply.(proto.Message), answer.(proto.Message))
			return nil
		}
	}
	return status.FromContextError(p.ctx.Err()).Err()
}

// answer answers the next call, unless with is nil, and returns its request.
func (s *scene) answer(with any) any {
	c := <-s.calls
	if with != nil {
		c.answer <- with
	}
	return c.req
}

func (s *scene) wantDone(done string, with any) {
	s.Helper()
	require.Equal(s, done, s.answer(with).(interface{ GetDone() string }).GetDone())
}

func (s *scene) ack(action logv1.AckAction, result logv1.AckResult) *logv1.AckRequest {
	s.Helper()
	req := s.answer(&logv1.AckResponse{Results: []logv1.AckResult{result}}).(*logv1.AckRequest)
	require.Equal(s, action, req.GetAction())
	return req
}

const (
	ackDone, ackRetry, ackExtend = logv1.AckAction_ACK_ACTION_DONE, logv1.AckAction_ACK_ACTION_RETRY, logv1.AckAction_ACK_ACTION_EXTEND
	ackOK, ackStale              = logv1.AckResult_ACK_RESULT_OK, logv1.AckResult_ACK_RESULT_STALE
)

func withDone(done string) *logv1.ConsumeResponse {
	return &logv1.ConsumeResponse{Record: &logv1.Record{}, Done: done}
}

func delivery(receipt string, attempt uint32) *logv1.ReceiveResponse {
	return &logv1.ReceiveResponse{Deliveries: []*logv1.Delivery{{Record: &logv1.Record{}, Receipt: receipt, Attempt: attempt, LeaseMs: 3000}}}
}

func (s *scene) work(opt client.WorkOptions, fn func(context.Context) error) {
	go func() {
		s.ended <- s.client.Topic("t").Queue("q").Work(s.ctx, opt, func(ctx context.Context, _ *logv1.Delivery) error { return fn(ctx) })
	}()
}

func TestCursorLoopsResumeAndFollowARewindButNoDelete(t *testing.T) {
	fn := func(*logv1.ConsumeResponse) error { return nil }
	for _, loop := range []func(context.Context, *client.Cursor) error{
		func(ctx context.Context, c *client.Cursor) error { return c.Each(ctx, fn) },
		func(ctx context.Context, c *client.Cursor) error { return c.Follow(ctx, client.FollowOptions{}, fn) },
	} {
		play(t, func(s *scene) {
			go func() { s.ended <- loop(s.ctx, s.client.Topic("t").Cursor("c")) }()
			s.wantDone("", apierr.TopicNotFound{})
			s.wantDone("", withDone("1"))
			s.answer(errAway)
			s.wantDone("1", apierr.CursorMoved{})
			s.answer(&logv1.ListCursorsResponse{Cursors: []*logv1.Cursor{{}}})
			s.wantDone("", apierr.CursorMoved{})
			s.answer(&logv1.ListCursorsResponse{})
			require.ErrorAs(s, <-s.ended, new(apierr.CursorNotFound))
		})
	}
}

func TestEachCommitsOnlyHandledRecords(t *testing.T) {
	play(t, func(s *scene) {
		var skipped []uint64
		go func() {
			s.ended <- s.client.Topic("t").Cursor("c").Each(s.ctx, func(r *logv1.ConsumeResponse) error {
				skipped = append(skipped, r.GetSkipped())
				return map[string]error{"4": errors.Join(apierr.AlreadyDone{Topic: "t", Name: "c"}, nil), "5": io.EOF}[r.GetDone()]
			})
		}()
		s.answer(&logv1.ConsumeResponse{Done: "0"})
		s.wantDone("0", &logv1.ConsumeResponse{Done: "3", Skipped: 3})
		s.wantDone("0", &logv1.ConsumeResponse{Record: &logv1.Record{}, Done: "4", Skipped: 3}) // fn has not seen the gap yet
		s.wantDone("4", withDone("5"))
		s.wantDone("4", apierr.OutcomeUnknown{})
		s.wantDone("4", &logv1.CommitResponse{})
		require.Equal(s, io.EOF, <-s.ended)
		require.Equal(s, []uint64{3, 0}, skipped)
	})
}

func TestAnErrorAboutAnythingButTheCursorIsAFailure(t *testing.T) {
	done := apierr.AlreadyDone{Topic: "t", Name: "c"}
	for _, failure := range []error{
		errors.Join(done, io.ErrShortWrite), fmt.Errorf("handle: %w", errors.Join(io.ErrShortWrite, done)),
		errors.Join(apierr.CursorMoved{Topic: "t", Cursor: "c"}, io.ErrShortWrite),
		apierr.AlreadyDone{Topic: "t", Name: "other"}, apierr.AlreadyDone{Topic: "other", Name: "c"}, apierr.CursorMoved{Topic: "t", Cursor: "other"},
	} {
		play(t, func(s *scene) {
			c, fn := s.client.Topic("t").Cursor("c"), func(*logv1.ConsumeResponse) error { return failure }
			go s.answer(withDone("1"))
			require.Equal(s, failure, c.Each(s.ctx, fn))
			go s.answer(withDone("1"))
			require.Equal(s, failure, c.Follow(s.ctx, client.FollowOptions{}, fn))
		})
	}
}

func TestEachPausesBeforeItRepeatsARecordAfterARewind(t *testing.T) {
	play(t, func(s *scene) {
		var handled []time.Time
		go func() {
			s.ended <- s.client.Topic("t").Cursor("c").Each(s.ctx, func(*logv1.ConsumeResponse) error {
				if handled = append(handled, time.Now()); len(handled) == 1 {
					return apierr.CursorMoved{Topic: "t", Cursor: "c"}
				}
				return io.EOF
			})
		}()
		s.answer(withDone("1"))
		s.answer(&logv1.ListCursorsResponse{Cursors: []*logv1.Cursor{{Topic: "t", Name: "c"}}})
		s.answer(withDone("1"))
		require.Equal(s, io.EOF, <-s.ended)
		require.Positive(s, handled[1].Sub(handled[0]))
	})
}

func TestWorkRepeatsAReceiveWithItsNameAndBacksOff(t *testing.T) {
	play(t, func(s *scene) {
		reported := 0
		s.work(client.WorkOptions{OnError: func(error) { reported++ }}, func(context.Context) error { return errors.New("bad \xff") })
		name := s.answer(errAway).(*logv1.ReceiveRequest).GetWorker()
		require.NotEmpty(s, name)
		for _, with := range []any{nil, apierr.TopicNotFound{}, apierr.ConsumerLimit{Limit: "creations_per_minute"}, &logv1.ReceiveResponse{}} {
			require.Equal(s, name, s.answer(with).(*logv1.ReceiveRequest).GetWorker())
		}
		for attempt, ms := range map[uint32]uint32{1: 1000, 3: 4000, 255: 600000} {
			s.answer(delivery("r", attempt))
			req := s.ack(ackRetry, ackOK)
			require.Equal(s, ms, req.GetDelayMs())
			require.Equal(s, "bad ?", req.GetReason())
		}
		s.answer(apierr.QueueNotFound{})
		require.ErrorAs(s, <-s.ended, new(apierr.QueueNotFound))
		require.Equal(s, 4, reported)
	})
}

// Workers that went on would create the queue again in the next topic of that name, without its settings.
func TestWorkEndsWithItsTopic(t *testing.T) {
	play(t, func(s *scene) {
		s.work(client.WorkOptions{}, untilCancelled)
		s.answer(apierr.TopicNotFound{})
		require.Zero(s, s.answer(&logv1.ReceiveResponse{}).(*logv1.ReceiveRequest).GetWaitMs())
		require.NotZero(s, s.answer(apierr.TopicNotFound{}).(*logv1.ReceiveRequest).GetWaitMs())
		require.ErrorAs(s, <-s.ended, new(apierr.TopicNotFound))
	})
}

func TestWorkGetsItsNextRecordWithTheAcknowledgement(t *testing.T) {
	play(t, func(s *scene) {
		s.work(client.WorkOptions{}, func(context.Context) error { return nil })
		with := func(receipt string) *logv1.AckResponse {
			return &logv1.AckResponse{Results: []logv1.AckResult{ackOK}, Deliveries: delivery(receipt, 1).GetDeliveries()}
		}
		s.answer(delivery("a", 1))
		require.EqualValues(s, 1, s.answer(with("b")).(*logv1.AckRequest).GetNextRecords())
		name := s.answer(errAway).(*logv1.AckRequest).GetWorker()
		require.Equal(s, []string{"b"}, s.ack(ackDone, ackOK).GetReceipts())
		require.Equal(s, name, s.answer(delivery("c", 1)).(*logv1.ReceiveRequest).GetWorker(), "it gets the record of the lost answer")

		late := <-s.calls
		s.stop()
		late.answer <- with("d")
		last := s.ack(ackDone, ackOK)
		require.Equal(s, []string{"d"}, last.GetReceipts())
		require.Zero(s, last.GetNextRecords())
		require.Equal(s, context.Canceled, <-s.ended)
	})
}

func TestWorkTakesNoRecordLongAfterItsEnd(t *testing.T) {
	play(t, func(s *scene) {
		s.work(client.WorkOptions{}, func(context.Context) error { return nil })
		s.answer(delivery("a", 1))
		s.answer(nil) // a proxy holds the acknowledgement
		s.stop()
		stopped := time.Now()
		require.Zero(s, s.ack(ackDone, ackOK).GetNextRecords())
		require.Less(s, time.Since(stopped), time.Second)
		require.Equal(s, context.Canceled, <-s.ended)
	})
}

func TestAckAndReceiveRepeatsUnderOneName(t *testing.T) {
	play(t, func(s *scene) {
		go func() {
			_, err := s.client.Topic("t").Queue("q").AckAndReceive(s.ctx, client.ReceiveOptions{Max: 7}, "r")
			s.ended <- err
		}()
		name := s.answer(errAway).(*logv1.AckRequest).GetWorker()
		require.NotEmpty(s, name)
		req := s.ack(ackDone, ackOK)
		require.Equal(s, []any{name, uint32(7)}, []any{req.GetWorker(), req.GetNextRecords()})
		require.NoError(s, <-s.ended)
	})
}

func untilCancelled(ctx context.Context) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

func TestWorkCancelsARecordWhoseLeaseIsLost(t *testing.T) {
	play(t, func(s *scene) {
		reported := make(chan error, 2) // 2: those below
		s.work(client.WorkOptions{OnError: func(err error) { reported <- err }}, untilCancelled)
		s.answer(delivery("r", 1))
		began := time.Now()
		s.ack(ackExtend, ackOK)
		require.Equal(s, time.Second, time.Since(began))
		s.answer(errAway)
		s.ack(ackExtend, ackStale)
		require.Equal(s, client.ErrLeaseLost.Error(), s.ack(ackRetry, ackStale).GetReason())
		require.Equal(s, errAway, <-reported)
		require.ErrorIs(s, <-reported, client.ErrLeaseLost)
		s.stop()
		require.Equal(s, context.Canceled, <-s.ended)
	})
}

func TestWorkTakesNoRecordWhileAnExtensionIsRefused(t *testing.T) {
	play(t, func(s *scene) {
		s.work(client.WorkOptions{Workers: 2}, untilCancelled)
		s.answer(delivery("r", 1))
		receive := <-s.calls
		require.IsType(s, &logv1.AckRequest{}, s.answer(apierr.Overloaded{Limit: "request_rate"}))
		synctest.Wait()
		receive.answer <- &logv1.ReceiveResponse{}
		for range 3 {
			require.IsType(s, &logv1.AckRequest{}, s.answer(apierr.Overloaded{Limit: "request_rate"}))
		}
		s.ack(ackExtend, ackOK)
		require.IsType(s, &logv1.ReceiveRequest{}, s.answer(nil))
		s.stop()
		require.ErrorContains(s, <-s.ended, "acknowledging offset 0")
	})
}

// A low disk refuses dead letters, but not the other records' acknowledgements.
func TestWorkGoesOnBesideARefusedDeadLetter(t *testing.T) {
	play(t, func(s *scene) {
		s.work(client.WorkOptions{Workers: 2}, func(context.Context) error { return client.ErrGiveUp })
		first, second := <-s.calls, <-s.calls
		first.answer <- delivery("r", 1)
		require.IsType(s, &logv1.AckRequest{}, s.answer(apierr.Overloaded{RetryAfter: time.Minute}))
		synctest.Wait()
		second.answer <- &logv1.ReceiveResponse{}
		require.IsType(s, &logv1.ReceiveRequest{}, s.answer(nil))
		s.stop()
		require.ErrorContains(s, <-s.ended, "acknowledging offset 0")
	})
}

func TestAWorkerGoesOnIfThereIsNoRoomForItsDeadLetter(t *testing.T) {
	play(t, func(s *scene) {
		s.work(client.WorkOptions{}, func(context.Context) error { return client.ErrGiveUp })
		s.answer(delivery("r", 1))
		for i := range 15 { // only the last five count
			require.IsType(s, &logv1.AckRequest{}, s.answer(apierr.Overloaded{RetryAfter: time.Second, IsDiskLow: i >= 10}))
		}
		require.IsType(s, &logv1.ReceiveRequest{}, s.answer(nil))
		s.stop()
		require.Equal(s, context.Canceled, <-s.ended)
	})
}

func TestWorkExtendsSoonerOnceTheLeaseIsShortened(t *testing.T) {
	play(t, func(s *scene) {
		s.work(client.WorkOptions{}, untilCancelled)
		s.answer(delivery("r", 1))
		s.answer(&logv1.AckResponse{Results: []logv1.AckResult{ackOK}, LeaseMs: 300})
		began := time.Now()
		s.ack(ackExtend, ackStale)
		require.Equal(s, 100*time.Millisecond, time.Since(began))
		s.ack(ackRetry, ackStale)
		s.stop()
		require.Equal(s, context.Canceled, <-s.ended)
	})
}

func TestWorkFinishesALateAnswerAndEndsWithoutAServer(t *testing.T) {
	play(t, func(s *scene) {
		s.work(client.WorkOptions{Grace: time.Minute}, untilCancelled)
		receive, began := <-s.calls, time.Now()
		s.stop()
		synctest.Wait()
		receive.answer <- delivery("r", 1)
		s.ack(ackExtend, ackOK)
		require.ErrorContains(s, <-s.ended, "acknowledging offset 0")
		require.Equal(s, 75*time.Second, time.Since(began))
	})
}

func TestWorkDoesNotRunARecordAgainForANewLeader(t *testing.T) {
	play(t, func(s *scene) {
		finish, runs := make(chan error), 0
		s.work(client.WorkOptions{Workers: 2}, func(context.Context) error { runs++; return <-finish })
		s.answer(delivery("t~q~1~0~1~1~q", 1))
		synctest.Wait()
		s.answer(delivery("t~q~1~0~1~2~q", 1))
		require.IsType(s, &logv1.ReceiveRequest{}, s.answer(nil))
		require.Equal(s, []string{"t~q~1~0~1~2~q"}, s.ack(ackExtend, ackOK).GetReceipts())
		s.stop()
		close(finish)
		s.answer(apierr.OutcomeUnknown{})
		s.ack(ackDone, ackOK)
		require.Equal(s, context.Canceled, <-s.ended)
		require.Equal(s, 1, runs)
	})
}

func TestWorkExtendsWithinTheShorterLeaseOfANewLeader(t *testing.T) {
	for name, before := range map[string]func(*scene){
		"between extensions":      func(*scene) {},
		"the old leader is quiet": func(s *scene) { s.answer(nil) },
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(s *scene) {
				finish := make(chan error)
				s.work(client.WorkOptions{Workers: 2, OnError: func(err error) { s.Error(err) }}, func(context.Context) error { return <-finish })
				first, second := <-s.calls, <-s.calls
				first.answer <- delivery("t~q~1~0~1~1~q", 1)
				synctest.Wait()
				before(s)
				again, began := delivery("t~q~1~0~1~2~q", 1), time.Now()
				again.Deliveries[0].LeaseMs = 300
				second.answer <- again
				require.IsType(s, &logv1.ReceiveRequest{}, s.answer(nil))
				s.stop()
				s.ack(ackExtend, ackOK)
				receipts, took := s.ack(ackExtend, ackOK).GetReceipts(), time.Since(began)
				close(finish)
				s.ack(ackDone, ackOK)
				require.Equal(s, context.Canceled, <-s.ended)
				require.Equal(s, 200*time.Millisecond, took)
				require.Equal(s, []string{"t~q~1~0~1~2~q"}, receipts)
			})
		})
	}
}

func TestAcknowledgementsCarryTheirActions(t *testing.T) {
	play(t, func(s *scene) {
		q := s.client.Topic("t").Queue("q")
		go func() {
			_, _ = q.Ack(s.ctx) // no receipts, no call
			_, _ = q.Retry(s.ctx, time.Second, "", "r")
			_, _ = q.GiveUp(s.ctx, strings.Repeat("x", 5000), "r")
			_, err := q.Ack(s.ctx, "r", "s")
			s.ended <- err
		}()
		require.EqualValues(s, 1000, s.ack(ackRetry, ackOK).GetDelayMs())
		require.Len(s, s.ack(logv1.AckAction_ACK_ACTION_GIVE_UP, ackOK).GetReason(), 1024)
		s.ack(ackDone, ackOK)
		require.ErrorContains(s, <-s.ended, "1 results for 2 receipts")
	})
}

func TestRedriveSkipsLettersThatAnotherCallSentAndLaterOnes(t *testing.T) {
	play(t, func(s *scene) {
		name := strings.Repeat("q", 128)
		letter := func(offset uint64) *logv1.ConsumeResponse {
			return &logv1.ConsumeResponse{Done: "d", Record: &logv1.Record{Offset: offset, Headers: []*logv1.Header{{Key: "logd-dead-queue", Value: []byte(name)}}}}
		}
		go func() {
			for _, with := range []any{
				&logv1.ListQueuesResponse{Queues: []*logv1.Queue{{}}}, &logv1.ListTopicsResponse{Topics: []*logv1.Topic{{Name: "t.dead", Next: 2}}},
				letter(0), errAway, apierr.AlreadyDone{}, errAway, letter(1), &logv1.ProduceBatchResponse{Offsets: []uint64{9}}, letter(2),
			} {
				s.answer(with)
			}
		}()
		sent, err := s.client.Topic("t").Queue(name).Redrive(s.ctx, 0)
		require.NoError(s, err)
		require.EqualValues(s, 1, sent)
	})
}

func TestCursorsAreListedOverAllPages(t *testing.T) {
	play(t, func(s *scene) {
		go func() {
			s.answer(&logv1.ListCursorsResponse{Cursors: []*logv1.Cursor{{Topic: "t", Name: "a"}}, More: true})
			c := <-s.calls
			req := c.req.(*logv1.ListConsumersRequest)
			c.answer <- &logv1.ListCursorsResponse{Cursors: []*logv1.Cursor{{Name: req.GetAfterTopic() + req.GetAfterName()}}}
		}()
		all, err := s.client.Cursors(s.ctx, "")
		require.NoError(s, err)
		require.Equal(s, "ta", all[1].GetName())
	})
}

func TestEmptyNamesAndTokensAreRefused(t *testing.T) {
	play(t, func(s *scene) {
		_, err := s.client.Topic("t").Cursor("").Next(s.ctx, "", 0)
		require.ErrorAs(s, err, new(apierr.Invalid))
		_, err = s.client.Log().Queue("q").Describe(s.ctx)
		require.ErrorAs(s, err, new(apierr.Invalid))
		_, err = s.client.ProduceDone(s.ctx, "", "")
		require.ErrorAs(s, err, new(apierr.Invalid))
	})
}

func TestIdleWorkersLeaveRoomForOtherCalls(t *testing.T) {
	play(t, func(s *scene) {
		s.work(client.WorkOptions{Workers: 2000}, untilCancelled)
		for range 63 {
			s.answer(nil)
		}
		s.answer(apierr.QueueNotFound{})
		select {
		case <-s.calls:
			s.Error("more than 64 workers called")
		case err := <-s.ended:
			require.ErrorAs(s, err, new(apierr.QueueNotFound))
		}
	})
}
