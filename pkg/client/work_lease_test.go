package client_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

func TestWorkCancelsARecordWhoseLeaseIsLost(t *testing.T) {
	withFixture(t, func(s *fixture) {
		reported := make(chan error, 2) // 2: the errors that the test causes below
		s.work(client.WorkOptions{OnError: func(err error) { reported <- err }}, untilCancelled)
		s.respond(delivery("r", 1))
		began := time.Now()
		s.ack(ackExtend, ackOK)
		require.Equal(s, time.Second, time.Since(began))
		s.respond(errUnavailable)
		s.ack(ackExtend, ackStale)
		require.Equal(s, client.ErrLeaseLost.Error(), accept[logv1.RetryRequest](s).GetReason())
		require.Equal(s, errUnavailable, <-reported)
		require.ErrorIs(s, <-reported, client.ErrLeaseLost)
		s.stop()
		require.Equal(s, context.Canceled, <-s.ended)
	})
}

func TestWorkTakesNoRecordWhileAnExtensionIsRefused(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.work(client.WorkOptions{Workers: 2}, untilCancelled)
		s.respond(delivery("r", 1))
		receive := <-s.calls
		require.IsType(s, &logv1.AckRequest{}, s.respond(apierr.Overloaded{Limit: "request_rate"}))
		synctest.Wait()
		receive.response <- &logv1.ReceiveResponse{}
		for range 3 {
			require.IsType(s, &logv1.AckRequest{}, s.respond(apierr.Overloaded{Limit: "request_rate"}))
		}
		s.ack(ackExtend, ackOK)
		require.IsType(s, &logv1.ReceiveRequest{}, s.respond(nil))
		s.stop()
		require.ErrorContains(s, <-s.ended, "acknowledging offset 0")
	})
}

func TestWorkExtendsSoonerOnceTheLeaseIsShortened(t *testing.T) {
	withFixture(t, func(s *fixture) {
		s.work(client.WorkOptions{}, untilCancelled)
		s.respond(delivery("r", 1))
		s.respond(&logv1.AckResponse{Results: []logv1.AckResult{ackOK}, LeaseMs: 300})
		began := time.Now()
		s.ack(ackExtend, ackStale)
		require.Equal(s, 100*time.Millisecond, time.Since(began))
		accept[logv1.RetryRequest](s)
		s.stop()
		require.Equal(s, context.Canceled, <-s.ended)
	})
}

func TestWorkDoesNotRunARecordAgainForANewLeader(t *testing.T) {
	withFixture(t, func(s *fixture) {
		finish, runs := make(chan error), 0
		s.work(client.WorkOptions{Workers: 2}, func(context.Context) error { runs++; return <-finish })
		s.respond(delivery("t~q~1~0~1~1~q", 1))
		synctest.Wait()
		s.respond(delivery("t~q~1~0~1~2~q", 1))
		require.IsType(s, &logv1.ReceiveRequest{}, s.respond(nil))
		require.Equal(s, []string{"t~q~1~0~1~2~q"}, s.ack(ackExtend, ackOK).GetReceipts())
		s.stop()
		close(finish)
		s.respond(apierr.OutcomeUnknown{})
		s.ack(ackDone, ackOK)
		require.Equal(s, context.Canceled, <-s.ended)
		require.Equal(s, 1, runs)
	})
}

func TestWorkExtendsWithinTheShorterLeaseOfANewLeader(t *testing.T) {
	for name, before := range map[string]func(*fixture){
		"between extensions":         func(*fixture) {},
		"an extension is unanswered": func(s *fixture) { s.respond(nil) },
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(s *fixture) {
				finish := make(chan error)
				s.work(client.WorkOptions{Workers: 2, OnError: func(err error) { s.Error(err) }}, func(context.Context) error { return <-finish })
				first, second := <-s.calls, <-s.calls
				first.response <- delivery("t~q~1~0~1~1~q", 1)
				synctest.Wait()
				before(s)
				again, began := delivery("t~q~1~0~1~2~q", 1), time.Now()
				again.Deliveries[0].LeaseMs = 300
				second.response <- again
				require.IsType(s, &logv1.ReceiveRequest{}, s.respond(nil))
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

// A new leader waits one lease for a sign of the worker, however long the election took.
func TestWorkRetriesAnExtensionWithinTheLease(t *testing.T) {
	for leaseMs, reply := range map[uint32]any{600: errUnavailable, 30000: nil} {
		withFixture(t, func(s *fixture) {
			s.work(client.WorkOptions{}, untilCancelled)
			res := delivery("r", 1)
			res.Deliveries[0].LeaseMs = leaseMs
			s.respond(res)
			for range 10 {
				began := time.Now()
				s.respond(reply)
				require.Less(s, time.Since(began), time.Duration(leaseMs)*time.Millisecond/2)
			}
			s.stop()
			require.Error(s, <-s.ended)
		})
	}
}
