package e2e_test

import (
	"context"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/history"
)

// TestProxyDrains ends a proxy with SIGTERM under load. Calls in progress are answered, streams end with a
// reason, and all answers are true. Every record in the log was acknowledged. Only calls that find the proxy
// closed fail.
func TestProxyDrains(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	p, err := w.AddProxy("principal = \"app\"\ndrain_timeout = \"500ms\"\n")
	require.NoError(t, err)
	require.NoError(t, p.Process.Start())
	require.NoError(t, w.ProxyReady(w.ctx, p))

	r, l := history.NewRecorder(), newOutcomeCounts()
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(w.ctx)
	defer cancel()
	dial := func(name string) logv1.LogClient { return logv1.NewLogClient(w.recordedConn(r, name, p, appPrincipal)) }
	for i := range 16 {
		client := dial(fmt.Sprint("unary ", i))
		wg.Go(func() {
			for n := uint64(i) << 32; ctx.Err() == nil; n++ {
				_, err := client.Produce(w.ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: harness.Value(n, nil)}})
				if status.Code(err) != codes.Unavailable {
					l.add(err)
				}
				if err != nil {
					return
				}
			}
		})
	}
	produceEnded, tailEnded := make(chan error, 1), make(chan error, 1)
	client := dial("streams")
	wg.Go(func() {
		s, err := client.ProduceStream(ctx)
		if err != nil {
			produceEnded <- err
			return
		}
		for n := uint64(1000) << 32; ; n++ {
			if err = s.Send(&logv1.ProduceRequest{Record: &logv1.Record{Value: harness.Value(n, nil)}}); err != nil {
				_, err = s.Recv()
				produceEnded <- err
				return
			}
			if _, err := s.Recv(); err != nil {
				produceEnded <- err
				return
			}
			l.add(nil)
		}
	})
	wg.Go(func() {
		s, err := client.ConsumeStream(ctx, &logv1.ConsumeRequest{})
		for err == nil {
			_, err = s.Recv()
		}
		tailEnded <- err
	})
	w.until("traffic", func() error {
		if n := l.count(acknowledged); n < 1000 {
			return fmt.Errorf("%d records", n)
		}
		return nil
	})
	begun := time.Now()
	require.NoError(t, p.Signal(syscall.SIGTERM))
	for name, ended := range map[string]chan error{"produce stream": produceEnded, "tail": tailEnded} {
		require.Equal(t, apierr.ReasonDraining, apierr.ReasonOf(<-ended), name)
	}
	code, err := p.Wait(w.ctx)
	require.NoError(t, err)
	require.Zero(t, code, p.Tail(20))
	t.Logf("drained in %s", time.Since(begun).Round(time.Millisecond))
	cancel()
	wg.Wait()
	require.Empty(t, l.unexpected)

	next := w.nextOffset("client")
	_, report := w.verifyHistory(r, 0, next)
	require.Equal(t, report.Acked, report.Records, "every record in the log was acknowledged before the proxy exited")
}

// TestProxyDrainsWithoutALeader: a proxy holds records that no node takes, and a command asks it to drain. It
// ends in time, and reports that the records were not sent.
func TestProxyDrainsWithoutALeader(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := start(t)
	p, err := w.AddProxy("drain_timeout = \"500ms\"\n")
	require.NoError(t, err)
	require.NoError(t, p.Process.Start())
	require.NoError(t, w.ProxyReady(w.ctx, p))
	conn, err := harness.Naive(p.Addr)
	require.NoError(t, err)
	defer conn.Close()
	client := logv1.NewLogClient(conn)
	_, err = client.Produce(w.ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: harness.Value(0, nil)}})
	require.NoError(t, err)
	for _, n := range w.Nodes {
		require.NoError(t, n.Kill())
	}
	ended := make(chan error, 32)
	for range cap(ended) {
		go func() { // the test waits for this goroutine by receiving its error
			_, err := client.Produce(w.ctx, &logv1.ProduceRequest{Record: &logv1.Record{Value: harness.Value(1, nil)}})
			ended <- err
		}()
	}
	w.until("the proxy holds all records", func() error {
		if n := w.gauge(p.Admin, "logproxy_forward_produce_records_held"); n < float64(cap(ended)) {
			return fmt.Errorf("%.0f held", n)
		}
		return nil
	})
	status, out := runProgram(t, "logproxy", "drain", "-timeout", "10s", "-admin", p.Admin)
	require.Zero(t, status, out)
	require.Contains(t, out, "The proxy has stopped.")
	code, err := p.Wait(w.ctx)
	require.NoError(t, err, p.Tail(20))
	require.Zero(t, code)
	for range cap(ended) {
		err := <-ended
		require.Contains(t, []apierr.Reason{apierr.ReasonDraining, apierr.ReasonNotSent}, apierr.ReasonOf(err), "%v", err)
	}
}
