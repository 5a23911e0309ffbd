package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/history"
)

// outcomeCounts counts the answers that clients got, and keeps the errors that no client should get.
type outcomeCounts struct {
	mu         sync.Mutex
	reasons    map[apierr.Reason]int
	unexpected []error
}

func newOutcomeCounts() *outcomeCounts { return &outcomeCounts{reasons: map[apierr.Reason]int{}} }

// acknowledged is the key under which outcomeCounts counts successful answers.
const acknowledged apierr.Reason = "acknowledged"

func (l *outcomeCounts) add(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	reason := apierr.ReasonOf(err)
	switch {
	case err == nil:
		reason = acknowledged
	case reason == apierr.ReasonNotSent, reason == apierr.ReasonOverloaded, reason == apierr.ReasonOutcomeUnknown:
	case reason == "" && (status.Code(err) == codes.DeadlineExceeded || status.Code(err) == codes.Canceled):
		reason = apierr.Reason(status.Code(err).String())
	default:
		l.unexpected = append(l.unexpected, err)
	}
	l.reasons[reason]++
}

func (l *outcomeCounts) count(reason apierr.Reason) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.reasons[reason]
}

// TestErrorsAfterHoldTimeoutAreAccurate repeatedly takes the majority away for longer than proxies hold produces.
// Clients then get errors, and each error must be true. A NOT_SENT record is never in the log, an acknowledged one is
// there once, and any other at most once. A record that is repeated with its request id, through any proxy, is there
// once.
func TestErrorsAfterHoldTimeoutAreAccurate(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil)
	hold := "principal = \"app\"\nproduce {\n  hold_timeout = \"700ms\"\n}\n"
	var proxies []*harness.Proxy
	for range 2 {
		p, err := w.AddProxy(hold)
		require.NoError(t, err)
		proxies = append(proxies, p)
	}
	w.up()
	r := history.NewRecorder()
	var clients []logv1.LogClient
	for i := range 8 {
		clients = append(clients, logv1.NewLogClient(w.recordedConn(r, fmt.Sprint("client ", i), proxies[i%2], appPrincipal)))
	}

	l := newOutcomeCounts()
	ctx, stop := context.WithCancel(w.ctx)
	defer stop()
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	startProducer := func(p int, produceOne func(n uint64)) {
		wg.Go(func() {
			for i := uint64(0); ctx.Err() == nil; i++ {
				produceOne(uint64(p)<<32 | i)
				harness.Sleep(ctx, rand.N(100*time.Millisecond))
			}
		})
	}
	record := func(n uint64) *logv1.ProduceRequest {
		return &logv1.ProduceRequest{Record: &logv1.Record{Value: harness.Value(n, nil)}}
	}
	for p := range 24 {
		startProducer(p, func(n uint64) { // some calls have a deadline, and some are cancelled midway
			call, cancel := w.ctx, context.CancelFunc(func() {})
			switch p % 3 {
			case 1:
				call, cancel = context.WithTimeout(call, 50*time.Millisecond+rand.N(600*time.Millisecond))
			case 2:
				call, cancel = context.WithCancel(call)
				timer := time.AfterFunc(rand.N(300*time.Millisecond), cancel)
				defer timer.Stop()
			}
			defer cancel()
			_, err := clients[p%len(clients)].Produce(call, record(n))
			l.add(err)
		})
	}
	for p := 100; p < 108; p++ {
		startProducer(p, func(n uint64) { // retry through any proxy until it is appended
			for try := 0; w.ctx.Err() == nil; try++ {
				call, cancel := context.WithTimeout(w.ctx, 20*time.Millisecond+rand.N(900*time.Millisecond))
				call = metadata.AppendToOutgoingContext(call, "logd-request-id", fmt.Sprint(n))
				_, err := clients[(p+try)%len(clients)].Produce(call, record(n))
				cancel()
				if err == nil {
					l.add(nil)
					if try%2 == 0 { // and once more, as if the answer had been lost
						_, err = clients[(p+try+1)%len(clients)].Produce(metadata.AppendToOutgoingContext(w.ctx, "logd-request-id", fmt.Sprint(n)), record(n))
						if err == nil {
							l.add(nil)
						}
					}
					return
				}
			}
		})
	}
	for p := 200; p < 204; p++ {
		streams := uint64(0)
		wg.Go(func() {
			for ctx.Err() == nil {
				streams++
				produceStream(w.ctx, ctx, clients[p%len(clients)], l, uint64(p)<<32|streams<<20)
			}
		})
	}

	rng := rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 2))
	for range 5 {
		w.pause(time.Duration(500+rng.IntN(1000)) * time.Millisecond)
		spared := rng.IntN(3)
		for i, n := range w.Nodes {
			if i != spared {
				require.NoError(t, n.Signal(syscall.SIGSTOP))
			}
		}
		w.pause(time.Duration(1000+rng.IntN(2000)) * time.Millisecond)
		w.until("a produce reaches the hold timeout", func() error {
			if l.count(apierr.ReasonNotSent) == 0 {
				return errors.New("none so far")
			}
			return nil
		})
		for i, n := range w.Nodes {
			if i != spared {
				require.NoError(t, n.Signal(syscall.SIGCONT))
			}
		}
		w.leader()
	}
	w.pause(time.Second)
	stop()
	wg.Wait()
	require.NoError(t, errors.Join(l.unexpected...))
	t.Log(l.reasons)
	require.NotZero(t, l.reasons[acknowledged])
	require.NotZero(t, l.reasons[apierr.ReasonNotSent], "no produce reached the hold timeout")

	// Batches that are frozen in a proxy may still be on their way. Compare the logs at a position after all
	// records of these clients.
	var next uint64
	for i := range proxies {
		n := uint64(1<<60) + uint64(i)
		w.until("a final record is appended", func() error { // this produce may exceed the hold timeout too
			resp, err := clients[i].Produce(w.ctx, record(n))
			l.add(err)
			next = max(next, resp.GetOffset()+1)
			n += uint64(len(proxies)) // use another record, since the outcome of this one may be unknown
			return err
		})
	}
	require.NoError(t, errors.Join(l.unexpected...))
	_, report := w.verifyHistory(r, 0, next)
	require.NotZero(t, report.Refused)
	require.NotZero(t, report.Unknown)
}

// produceStream sends records until the stream fails or sendCtx ends. Records after the one that failed
// must not be in the log either, which the checker verifies.
func produceStream(ctx, sendCtx context.Context, client logv1.LogClient, l *outcomeCounts, first uint64) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := client.ProduceStream(ctx)
	if err != nil {
		return
	}
	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() {
		for n := first; sendCtx.Err() == nil; n++ {
			if s.Send(&logv1.ProduceRequest{Record: &logv1.Record{Value: harness.Value(n, nil)}}) != nil {
				return
			}
			harness.Sleep(sendCtx, rand.N(20*time.Millisecond))
		}
		_ = s.CloseSend()
	})
	for {
		_, err := s.Recv()
		if errors.Is(err, io.EOF) {
			return
		}
		l.add(err)
		if err != nil {
			return
		}
	}
}
