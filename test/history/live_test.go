package history_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/history"
	"github.com/logd-io/logd/test/history/linear"
	"github.com/logd-io/logd/test/history/plant"
)

// recordLive runs clients of every kind through real connections to a log with the given fault, and returns their
// history.
func recordLive(t *testing.T, injected fault) *history.History {
	t.Helper()
	log := &sharedLog{keys: map[string]uint64{}, grew: make(chan struct{})}
	first := serve(t, &faultyServer{fault: injected, sharedLog: log})
	second := serve(t, &faultyServer{fault: injected, sharedLog: log, second: true})
	r := history.NewRecorder()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	record := func(caller string, i int) *logv1.ProduceRequest {
		return &logv1.ProduceRequest{Record: &logv1.Record{Value: fmt.Appendf(nil, "%s %d", caller, i), Key: []byte(caller)}}
	}
	const each = 60
	var wg sync.WaitGroup
	client := func(caller string, session string, do func(caller string, a, b logv1.LogClient)) {
		w := history.Caller{Name: caller, Session: session, Principal: "app"}
		other := w
		other.Name += ", elsewhere"
		a, b := logv1.NewLogClient(r.Conn(first, w)), logv1.NewLogClient(r.Conn(second, other))
		wg.Go(func() { do(caller, a, b) })
	}
	for i := range 4 { // writers, which ignore the errors of a faulty server
		client(fmt.Sprint("writer ", i), "first proxy", func(caller string, a, _ logv1.LogClient) {
			for i := range each {
				_, _ = a.Produce(ctx, record(caller, i))
			}
		})
	}
	client("careful", "careful", func(caller string, a, b logv1.LogClient) {
		for i := range each {
			ctx := metadata.AppendToOutgoingContext(ctx, "logd-request-id", fmt.Sprint(i))
			_, _ = a.Produce(ctx, record(caller, i))
			_, _ = b.Produce(ctx, record(caller, i))
		}
	})
	for i := range 2 {
		client(fmt.Sprint("producer ", i), "first proxy", func(caller string, a, _ logv1.LogClient) { produceAll(ctx, a, each, caller, record) })
	}
	for i := range 2 {
		caller := fmt.Sprint("reader ", i)
		client(caller, caller, func(caller string, a, b logv1.LogClient) {
			for i := range each {
				resp, err := a.Produce(ctx, record(caller, i))
				if err != nil {
					continue
				}
				_, _ = a.Consume(ctx, &logv1.ConsumeRequest{Offset: resp.GetOffset()})
				_, _ = b.Consume(ctx, &logv1.ConsumeRequest{Offset: resp.GetOffset(), Linearizable: true})
				_, _ = a.GetOffsets(ctx, &logv1.GetOffsetsRequest{})
				_, _ = b.GetOffsets(ctx, &logv1.GetOffsetsRequest{})
				_, _ = a.Consume(ctx, &logv1.ConsumeRequest{Offset: resp.GetOffset() + 5, Linearizable: i%2 == 0})
			}
		})
	}
	tailing, stop := context.WithCancel(ctx)
	defer stop()
	var tails sync.WaitGroup
	stopTails := make(chan uint64) // closed without a value when the tails may end
	for i := range 2 {
		caller := fmt.Sprint("tail ", i)
		conn := r.Conn(first, history.Caller{Name: caller, Session: "first proxy"})
		tails.Go(func() { tail(tailing, conn, stopTails) })
	}
	wg.Wait()
	log.mu.Lock()
	l := history.Log{Node: "memory"}
	for _, rec := range log.records {
		require.NoError(t, l.Add(rec))
	}
	log.mu.Unlock()
	close(stopTails)
	tails.Wait()
	r.AddLog(l)
	copied := l
	copied.Node, copied.Records = "copy", slices.Clone(l.Records)
	r.AddLog(copied)
	return r.History()
}

// tail reads a stream until stop is closed. It need not read every record.
func tail(ctx context.Context, conn grpc.ClientConnInterface, stop <-chan uint64) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := logv1.NewLogClient(conn).ConsumeStream(ctx, &logv1.ConsumeRequest{})
	if err != nil {
		return
	}
	var watcher sync.WaitGroup
	defer watcher.Wait()
	done := make(chan struct{})
	defer close(done)
	watcher.Go(func() {
		select {
		case <-stop:
			cancel()
		case <-done:
		}
	})
	for {
		if _, err := s.Recv(); err != nil {
			return
		}
	}
}

// produceAll sends n records on ProduceStreams. It opens a new stream whenever one ends early.
func produceAll(ctx context.Context, client logv1.LogClient, n int, caller string, record func(string, int) *logv1.ProduceRequest) {
	for i := 0; i < n; {
		s, err := client.ProduceStream(ctx)
		if err != nil {
			return
		}
		sent := 0
		for ; i < n && sent < 20; i++ {
			if s.Send(record(caller, i)) != nil {
				break
			}
			sent++
		}
		_ = s.CloseSend()
		for {
			if _, err := s.Recv(); err != nil {
				break
			}
		}
		if sent == 0 {
			i++
		}
	}
}

// TestServerFaultsAreDetected runs real clients against a server with one fault. The rule that each fault breaks must
// catch it.
func TestServerFaultsAreDetected(t *testing.T) {
	for injected, rule := range map[fault]history.Rule{
		losesAcked: history.SameOffset, appendsTwice: history.Once, repeatsOffset: history.SameOffset,
		changesContent: history.Acknowledged, reordersStream: history.Producer, dropsFromStream: history.Producer,
		breaksRealTime: history.RealTime, skips: history.Stream, repeats: history.Stream,
		forgetsWrites: history.ReadYourWrites, lagsOnSecondProxy: history.MonotonicReads, appendsNotSent: history.NotSent,
		showsDifferent: history.Content, servesStaleReads: history.Linearizable, deniesWrite: history.ReadYourWrites,
		forgetsRequest: history.Once, deliversUncommitted: history.Unseen, refusesExisting: history.Range,
	} {
		t.Run(string(injected), func(t *testing.T) {
			report := history.Check(recordLive(t, injected))
			require.NotZero(t, report.Count[rule], "%s\n%v", report, report.Err())
			t.Log(report.Count)
		})
	}
}

// TestCorrectLogIsClean: a correct log has no violations, its history survives a round trip through a file, and
// Porcupine finds nothing either.
func TestCorrectLogIsClean(t *testing.T) {
	for range 5 {
		h := recordLive(t, noFault)
		report := history.Check(h)
		require.NoError(t, report.Err())
		t.Log(report)
		var file bytes.Buffer
		require.NoError(t, h.Write(&file))
		back, err := history.Read(&file)
		require.NoError(t, err)
		require.Equal(t, h, back)
		s, err := linear.Sample(h, rand.New(rand.NewPCG(1, 2)), 20, 40, 5*time.Second)
		require.NoError(t, err)
		require.LessOrEqual(t, s.Unknown, 5, "only a few samples may time out, even on a busy machine")
		t.Logf("Porcupine: %+v", s)
	}
}

// TestPlantedViolationsAreFound puts every kind of violation into a clean history of real clients. The rule that each
// one breaks must catch it.
func TestPlantedViolationsAreFound(t *testing.T) {
	clean := recordLive(t, noFault)
	require.NoError(t, history.Check(clean).Err())
	for _, p := range plant.All {
		for range 5 {
			require.NoError(t, p.Check(clean))
		}
		require.NoError(t, history.Check(clean).Err(), "planting a violation changed the original history: %s", p.Name)
	}
}
