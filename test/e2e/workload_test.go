package e2e_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/history"
)

// How many clients of each kind a workload has.
const (
	unaryClients   = 64
	streamClients  = 4
	readerClients  = 4
	tailClients    = 3 // for each topic
	roamingClients = 4 // when there is a second proxy
)

// workload is a set of naive clients of every kind, all of whose calls are recorded.
type workload struct {
	w           *world
	recorder    *history.Recorder
	topics      []string // the clients are spread over these topics; the first is the unnamed log
	extraTopics []string // more topics to check, which only the test's own clients write
	ctx         context.Context
	cancel      context.CancelFunc
	stopCtx     context.Context // ends when clients must begin no new calls, or with ctx
	stop        context.CancelFunc
	wg          sync.WaitGroup

	appended atomic.Uint64 // records acknowledged, each once
	moves    atomic.Uint64 // how often a client has switched to another proxy

	mu     sync.Mutex
	errs   []error // guarded by mu
	failed chan struct{}
	once   sync.Once

	tails   []*atomic.Uint64 // for each tail, the next offset that it will read
	tailing sync.WaitGroup
}

func newWorkload(w *world, named ...string) *workload {
	w.createTopics(named...)
	c := &workload{w: w, topics: append([]string{""}, named...), recorder: history.NewRecorder(), failed: make(chan struct{})}
	c.ctx, c.cancel = context.WithCancel(w.ctx)
	c.stopCtx, c.stop = context.WithCancel(c.ctx)
	w.t.Cleanup(func() { c.cancel(); c.wg.Wait(); c.tailing.Wait() })
	return c
}

// think pauses a client between two calls for up to d, which keeps two cores busy. Outside a dedicated run with
// LOGD_CHAOS it pauses longer, to leave CPU for other tests.
func (c *workload) think(d time.Duration) {
	if os.Getenv("LOGD_CHAOS") == "" {
		d *= 6
	}
	harness.Sleep(c.ctx, rand.N(d))
}

// topic returns the topic of client i of a kind.
func (c *workload) topic(i int) string { return c.topics[i%len(c.topics)] }

func (c *workload) fail(err error) {
	if c.ctx.Err() != nil {
		return
	}
	c.mu.Lock()
	c.errs = append(c.errs, fmt.Errorf("%s: %w", time.Now().Format("15:04:05.000"), err))
	c.mu.Unlock()
	c.once.Do(func() { close(c.failed) })
}

func (c *workload) isStopped() bool {
	select {
	case <-c.stopCtx.Done():
		return true
	case <-c.failed:
		return true
	default:
		return false
	}
}

func (c *workload) start() {
	c.startNaive()
	if len(c.w.Proxy) > 1 {
		c.startRoaming()
	}
}

// startRoaming starts the clients that move between the proxies.
func (c *workload) startRoaming() {
	for i := range roamingClients {
		m := c.newRoamingClient(i, c.w.Proxy...)
		c.wg.Go(func() { m.run(300 + i) })
	}
}

// startNaive starts the clients that use only the first proxy. Every other stream has many records in a message.
func (c *workload) startNaive() {
	client := func(kind string, i int) logv1.LogClient {
		return logv1.NewLogClient(harness.InTopic(c.w.recordedConn(c.recorder, fmt.Sprint(kind, " ", i), c.w.proxy, appPrincipal), c.topic(i)))
	}
	for i := range unaryClients {
		unary := client("unary", i)
		c.wg.Go(func() { c.runUnary(i, unary) })
	}
	for i := range streamClients {
		run := c.runStream
		if i%2 == 1 {
			run = c.runBatchStream
		}
		conn := c.w.recordedConn(c.recorder, fmt.Sprint("stream ", i), c.w.proxy, appPrincipal)
		c.wg.Go(func() { run(100+i, conn, c.topic(i)) })
	}
	for i := range readerClients {
		reader := client("reader", i)
		c.wg.Go(func() { c.runReader(200+i, reader) })
	}
	for i := range tailClients * len(c.topics) {
		conn, at := c.w.recordedConn(c.recorder, fmt.Sprint("tail ", i), c.w.proxy, appPrincipal), new(atomic.Uint64)
		c.tails = append(c.tails, at)
		c.tailing.Go(func() {
			req := &logv1.ConsumeRequest{WithBatches: i%2 == 0}
			err := harness.TailWith(c.ctx, harness.InTopic(conn, c.topic(i)), req, func(rec *logv1.Record) bool {
				at.Store(rec.GetOffset() + 1)
				return true
			})
			c.fail(fmt.Errorf("tail: %w", err))
		})
	}
}

// numberedRequest returns record i of producer p.
func numberedRequest(p, i int) *logv1.ProduceRequest {
	return &logv1.ProduceRequest{Record: &logv1.Record{Value: harness.Value(uint64(p)<<32|uint64(i), nil)}}
}

// runUnary writes one record at a time.
func (c *workload) runUnary(p int, client logv1.LogClient) {
	for i := 0; !c.isStopped(); i++ {
		if _, ok := c.produce(p, i, client); !ok {
			return
		}
		c.think(60 * time.Millisecond)
	}
}

func (c *workload) produce(p, i int, client logv1.LogClient) (offset uint64, ok bool) {
	begun := time.Now()
	resp, err := client.Produce(c.ctx, numberedRequest(p, i))
	if err != nil {
		c.fail(fmt.Errorf("producer %d, record %d, after %s: %w", p, i, time.Since(begun), err))
		return 0, false
	}
	c.appended.Add(1)
	return resp.GetOffset(), true
}

// runStream writes one record in each message.
func (c *workload) runStream(p int, conn grpc.ClientConnInterface, topic string) {
	s, err := logv1.NewLogClient(harness.InTopic(conn, topic)).ProduceStream(c.ctx)
	if err != nil {
		c.fail(err)
		return
	}
	writeStream(c, p, s, 1, func(records []*logv1.Record) *logv1.ProduceRequest {
		return &logv1.ProduceRequest{Record: records[0]}
	})
}

// runBatchStream writes up to five records in each message.
func (c *workload) runBatchStream(p int, conn grpc.ClientConnInterface, topic string) {
	s, err := logv1.NewTopicsClient(conn).ProduceBatchStream(c.ctx)
	if err != nil {
		c.fail(err)
		return
	}
	writeStream(c, p, s, 5, func(records []*logv1.Record) *logv1.TopicRecords {
		return &logv1.TopicRecords{Topic: cmp.Or(topic, "default"), Records: records}
	})
}

// writeStream sends messages of 1 to maxRecords records, without waiting for each answer.
func writeStream[Req, Resp any](c *workload, p int, s grpc.BidiStreamingClient[Req, Resp], maxRecords int, message func([]*logv1.Record) *Req) {
	recordsIn := func(i int) int { return 1 + i%maxRecords }
	var sending sync.WaitGroup
	var sent atomic.Int64
	sending.Go(func() {
		for i := 0; !c.isStopped(); i++ {
			records := make([]*logv1.Record, recordsIn(i))
			for n := range records {
				records[n] = numberedRequest(p, i*maxRecords+n).Record
			}
			sent.Add(1)
			if s.Send(message(records)) != nil {
				return // the receiver gets the error
			}
			c.think(time.Duration(len(records)) * 10 * time.Millisecond)
		}
		_ = s.CloseSend()
	})
	defer sending.Wait()
	for i := 0; ; i++ {
		if _, err := s.Recv(); err != nil {
			if !c.isStopped() || int64(i) != sent.Load() {
				c.fail(fmt.Errorf("produce stream %d after %d answers: %w", p, i, err))
			}
			return
		}
		c.appended.Add(uint64(recordsIn(i)))
	}
}

// runReader reads each record right after it has written it, and asks where the log ends.
func (c *workload) runReader(p int, client logv1.LogClient) {
	for i := 0; !c.isStopped(); i++ {
		offset, ok := c.produce(p, i, client)
		if !ok {
			return
		}
		if _, err := client.Consume(c.ctx, &logv1.ConsumeRequest{Offset: offset}); err != nil {
			c.fail(fmt.Errorf("reader %d at %d: %w", p, offset, err))
			return
		}
		if _, err := client.GetOffsets(c.ctx, &logv1.GetOffsetsRequest{}); err != nil {
			c.fail(fmt.Errorf("reader %d asks for the end: %w", p, err))
			return
		}
		c.think(20 * time.Millisecond)
	}
}

// finish stops the clients and checks their history against every node's log, even if a client got an error.
func (c *workload) finish() *history.History {
	t, w := c.w.t, c.w
	t.Helper()
	c.stop()
	c.wg.Wait()
	next := w.nextOffset("client")
	ends, total := map[string]uint64{"": next}, next
	for _, topic := range slices.Concat(c.topics[1:], c.extraTopics) {
		ends[topic] = w.topicNextOffset("client", topic)
		total += ends[topic]
		w.addLogs(c.recorder, topic, 0, ends[topic])
	}
	if c.err() != nil {
		t.Log(c.err())
	}
	if err := c.err(); err != nil {
		h, _ := w.verifyHistory(c.recorder, 0, next)
		t.Fatalf("the history has no violation, but clients got errors (history saved in %s):\n%v", w.saveHistory(h, historyFolder()), err)
	}

	require.Equal(t, c.appended.Load(), total, "records in the log")
	w.until("the tails have read all records", func() error {
		if err := c.err(); err != nil {
			return harness.Permanent(err)
		}
		for i, at := range c.tails {
			if next := ends[c.topic(i)]; at.Load() < next {
				return fmt.Errorf("tail %d has read %d of %d", i, at.Load(), next)
			}
		}
		return nil
	})
	h, _ := w.verifyHistory(c.recorder, 0, next)
	longest := time.Duration(0)
	for i := range h.Events {
		e := &h.Events[i]
		if e.Op != history.Produce || e.Key != 0 { // a roaming client's proxy may be killed
			continue
		}
		require.Equal(t, history.OK, e.Outcome, h.Format(e))
		if e.Stream == 0 {
			longest = max(longest, time.Duration(e.End-e.Start))
		}
	}
	t.Logf("longest call %s, %d moves between proxies", longest.Round(time.Millisecond), c.moves.Load())
	return h
}

// err joins the errors that clients saw.
func (c *workload) err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return errors.Join(c.errs...)
}
