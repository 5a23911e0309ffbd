package client_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

func (s *fixture) work(opt client.WorkOptions, fn func(context.Context) error) {
	go func() {
		s.ended <- s.client.Topic("t").Queue("q").Work(s.ctx, opt, func(ctx context.Context, _ *logv1.Delivery) error { return fn(ctx) })
	}()
}

func TestWorkRepeatsAReceiveWithItsNameAndBacksOff(t *testing.T) {
	withFixture(t, func(s *fixture) {
		reported := 0
		s.work(client.WorkOptions{OnError: func(error) { reported++ }}, func(context.Context) error { return errors.New("bad \xff") })
		name := s.respond(errUnavailable).(*logv1.ReceiveRequest).GetWorker()
		require.NotEmpty(s, name)
		for _, with := range []any{nil, apierr.TopicNotFound{}, apierr.ConsumerLimit{Limit: "creations_per_minute"}, &logv1.ReceiveResponse{}} {
			require.Equal(s, name, s.respond(with).(*logv1.ReceiveRequest).GetWorker())
		}
		for _, attempt := range []uint32{1, 3, 255} {
			s.respond(delivery("r", attempt))
			first := accept[logv1.RetryRequest](s)
			require.Nil(s, first.DelayMs, "the queue's backoff applies")
			require.Equal(s, "bad ?", first.GetReason())
		}
		s.respond(apierr.QueueNotFound{})
		require.ErrorAs(s, <-s.ended, new(apierr.QueueNotFound))
		require.Equal(s, 4, reported)
	})
}

// Work ends when its topic is deleted. Otherwise the workers would recreate the queue, without its settings, in the
// next topic of that name.
func TestWorkEndsWithItsTopic(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.work(client.WorkOptions{}, untilCancelled)
		s.respond(apierr.TopicNotFound{})
		require.Zero(s, s.respond(&logv1.ReceiveResponse{}).(*logv1.ReceiveRequest).GetWaitMs())
		require.NotZero(s, s.respond(apierr.TopicNotFound{}).(*logv1.ReceiveRequest).GetWaitMs())
		require.ErrorAs(s, <-s.ended, new(apierr.TopicNotFound))
	})
}

func TestWorkGetsItsNextRecordWithTheAcknowledgement(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.work(client.WorkOptions{}, func(context.Context) error { return nil })
		with := func(receipt string) *logv1.AckResponse {
			return &logv1.AckResponse{Results: []logv1.AckResult{ackOK}, Deliveries: delivery(receipt, 1).GetDeliveries()}
		}
		s.respond(delivery("a", 1))
		require.EqualValues(s, 1, s.respond(with("b")).(*logv1.AckRequest).GetNextRecords())
		name := s.respond(errUnavailable).(*logv1.AckRequest).GetWorker()
		require.Equal(s, []string{"b"}, s.ack(ackDone, ackOK).GetReceipts())
		require.Equal(s, name, s.respond(delivery("c", 1)).(*logv1.ReceiveRequest).GetWorker(), "the worker reuses its name to get the record of the lost answer")

		late := <-s.calls
		s.stop()
		late.response <- with("d")
		require.Equal(s, []string{"d"}, accept[logv1.ReleaseRequest](s).GetReceipts())
		require.Equal(s, context.Canceled, <-s.ended)
	})
}

func TestWorkStopsAskingForRecordsAfterCancellation(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.work(client.WorkOptions{}, func(context.Context) error { return nil })
		s.respond(delivery("a", 1))
		s.respond(nil) // a proxy holds the acknowledgement
		s.stop()
		stopped := time.Now()
		require.Zero(s, s.ack(ackDone, ackOK).GetNextRecords())
		require.Less(s, time.Since(stopped), time.Second)
		require.Equal(s, context.Canceled, <-s.ended)
	})
}

func untilCancelled(ctx context.Context) error {
	<-ctx.Done()
	return context.Cause(ctx)
}

// A node that is low on disk space refuses dead letters, but accepts the acknowledgements of other records.
func TestOtherWorkersContinueWhileADeadLetterIsRefused(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.work(client.WorkOptions{Workers: 2}, func(context.Context) error { return client.ErrGiveUp })
		first, second := <-s.calls, <-s.calls
		first.response <- delivery("r", 1)
		require.IsType(s, &logv1.AckRequest{}, s.respond(apierr.Overloaded{RetryAfter: time.Minute}))
		synctest.Wait()
		second.response <- &logv1.ReceiveResponse{}
		require.IsType(s, &logv1.ReceiveRequest{}, s.respond(nil))
		s.stop()
		require.ErrorContains(s, <-s.ended, "acknowledging offset 0")
	})
}

func TestAWorkerContinuesIfLowDiskBlocksItsDeadLetter(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.work(client.WorkOptions{}, func(context.Context) error { return client.ErrGiveUp })
		s.respond(delivery("r", 1))
		for i := range 15 { // only the last five refusals, for low disk space, count towards the limit
			require.IsType(s, &logv1.AckRequest{}, s.respond(apierr.Overloaded{RetryAfter: time.Second, IsDiskLow: i >= 10}))
		}
		require.IsType(s, &logv1.ReceiveRequest{}, s.respond(nil))
		s.stop()
		require.Equal(s, context.Canceled, <-s.ended)
	})
}

func TestWorkReleasesALateJobAndEndsWithoutAServer(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.work(client.WorkOptions{Grace: time.Minute}, untilCancelled)
		receive, began := <-s.calls, time.Now()
		s.stop()
		synctest.Wait()
		receive.response <- delivery("r", 1)
		require.IsType(s, &logv1.ReleaseRequest{}, s.respond(nil))
		require.ErrorContains(s, <-s.ended, "acknowledging offset 0")
		require.Equal(s, 15*time.Second, time.Since(began))
	})
}

func TestWorkReleasesWhatItsStopHasCutOff(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.work(client.WorkOptions{}, untilCancelled)
		s.respond(nil)
		s.stop()
		require.Empty(s, s.respond(&logv1.AckResponse{}).(*logv1.ReleaseRequest).GetReceipts(), "it names the worker instead")
		require.Equal(s, context.Canceled, <-s.ended)
	})
}

func TestWorkLeasesNothingUnlessReady(t *testing.T) {
	withFixture(t, func(s *fixture) {
		var isReady atomic.Bool
		s.work(client.WorkOptions{Ready: isReady.Load}, func(context.Context) error {
			isReady.Store(false)
			return nil
		})
		requireSilence := func() {
			select {
			case c := <-s.calls:
				s.Fatalf("a call while the pool is not ready: %v", c.req)
			case <-time.After(time.Minute):
			}
		}
		requireSilence()
		isReady.Store(true)
		s.respond(delivery("a", 1))
		require.Zero(s, s.ack(ackDone, ackOK).GetNextRecords())
		requireSilence()
		s.stop()
		require.Equal(s, context.Canceled, <-s.ended)
	})
}

func TestIdleWorkersLeaveCapacityForOtherCalls(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.work(client.WorkOptions{Workers: 2000}, untilCancelled)
		for range 63 {
			s.respond(nil)
		}
		s.respond(apierr.QueueNotFound{})
		select {
		case <-s.calls:
			s.Error("more than 64 workers called")
		case err := <-s.ended:
			require.ErrorAs(s, err, new(apierr.QueueNotFound))
		}
	})
}

func TestWorkOptionsOverrideTheQueuesBackoff(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.work(client.WorkOptions{Backoff: time.Minute}, func(context.Context) error { return errors.New("bad") })
		s.respond(delivery("r", 2))
		require.EqualValues(s, 120000, accept[logv1.RetryRequest](s).GetDelayMs())
		s.stop()
		require.Equal(s, context.Canceled, <-s.ended)
	})
}

func TestOnlyAJobsOwnFailureCostsAnAttempt(t *testing.T) {
	errBad := errors.New("bad")
	for name, c := range map[string]struct {
		stops   bool
		fn      func(context.Context) error
		want    any
		delayMs uint64
	}{
		"released":            {false, func(context.Context) error { return fmt.Errorf("busy: %w", client.ErrRelease) }, &logv1.ReleaseRequest{}, 1000},
		"released at a stop":  {true, func(context.Context) error { return client.ErrRelease }, &logv1.ReleaseRequest{}, 0},
		"cancelled by a stop": {true, func(context.Context) error { return context.Canceled }, &logv1.ReleaseRequest{}, 0},
		"after the grace":     {true, func(ctx context.Context) error { <-ctx.Done(); return errBad }, &logv1.ReleaseRequest{}, 0},
		"cancelled by itself": {false, func(context.Context) error { return context.Canceled }, &logv1.RetryRequest{}, 0},
		"failed at a stop":    {true, func(context.Context) error { return errBad }, &logv1.RetryRequest{}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(s *fixture) {
				s.work(client.WorkOptions{Grace: time.Millisecond}, func(ctx context.Context) error {
					if c.stops {
						s.stop()
					}
					return c.fn(ctx)
				})
				s.respond(delivery("r", 1))
				req := s.respond(&logv1.AckResponse{Results: []logv1.AckResult{ackOK}})
				require.IsType(s, c.want, req)
				require.Equal(s, c.delayMs, req.(interface{ GetDelayMs() uint64 }).GetDelayMs())
				s.stop()
				require.Equal(s, context.Canceled, <-s.ended)
			})
		})
	}
}

func TestPoolsShareTheirProcessName(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.work(client.WorkOptions{}, untilCancelled)
		name := s.respond(nil).(*logv1.ReceiveRequest).GetProcess()
		require.NotEmpty(s, name)
		s.work(client.WorkOptions{}, func(context.Context) error { return nil })
		require.Equal(s, name, s.respond(delivery("r", 1)).(*logv1.ReceiveRequest).GetProcess())
		require.Equal(s, name, s.ack(ackDone, ackOK).GetProcess())
		s.stop()
		require.Equal(s, []error{context.Canceled, context.Canceled}, []error{<-s.ended, <-s.ended})
	})
}
