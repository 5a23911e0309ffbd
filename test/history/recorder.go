package history

import (
	"context"
	"hash/fnv"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Recorder records clients' requests and the answers to them.
type Recorder struct {
	began   time.Time
	streams atomic.Int32 // numbers given to streams
	batches atomic.Int32 // numbers given to batches

	mu        sync.Mutex
	conns     []*Conn        // guarded by mu
	logs      []Log          // guarded by mu
	deletions map[string]int // by the name of a topic; guarded by mu
}

// NewRecorder begins a recording.
func NewRecorder() *Recorder { return &Recorder{began: time.Now(), deletions: map[string]int{}} }

// Conn is a client's connection whose calls of log.v1 are recorded. Many goroutines may use it. Goroutines with
// a Conn each do not contend.
type Conn struct {
	r      *Recorder
	cc     grpc.ClientConnInterface
	caller Caller
	index  int32

	mu     sync.Mutex
	events []Event // guarded by mu
}

// Conn returns a connection that records the calls through cc as made by caller. All connections of one session
// must have the same caller.Session.
func (r *Recorder) Conn(cc grpc.ClientConnInterface, caller Caller) *Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &Conn{r: r, cc: cc, caller: caller, index: int32(len(r.conns))}
	r.conns = append(r.conns, c)
	return c
}

// AddLog adds a node's final log. The Recorder takes ownership of l.Records.
func (r *Recorder) AddLog(l Log) {
	l.Topic = r.topic(l.Topic)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.logs = append(r.logs, l)
}

// History returns the recording so far. Unanswered calls are included, with an unknown outcome.
func (r *Recorder) History() *History {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := &History{Logs: slices.Clone(r.logs)}
	n := 0
	for _, c := range r.conns {
		c.mu.Lock()
		n += len(c.events)
		c.mu.Unlock()
	}
	h.Events = make([]Event, 0, n)
	for _, c := range r.conns {
		h.Conns = append(h.Conns, c.caller)
		c.mu.Lock()
		h.Events = append(h.Events, c.events...)
		c.mu.Unlock()
	}
	return h
}

func (r *Recorder) now() int64 { return int64(time.Since(r.began)) }

// begin records an event that is about to be sent, and returns its index in c.events.
func (c *Conn) begin(e Event) int {
	e.Conn, e.End = c.index, Forever
	c.mu.Lock()
	defer c.mu.Unlock()
	e.Start = c.r.now()
	c.events = append(c.events, e)
	return len(c.events) - 1
}

// add records an event that is over.
func (c *Conn) add(e Event) {
	e.Conn = c.index
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events = append(c.events, e)
}

// end sets the end time of event i, and calls the given function to fill in the answer.
func (c *Conn) end(i int, at int64, fill func(*Event)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := &c.events[i]
	e.End = at
	fill(e)
}

// Invoke makes and records one unary call.
func (c *Conn) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	call := func() error { return c.cc.Invoke(ctx, method, args, reply, opts...) }
	if req, ok := args.(batchRequest); ok {
		return c.invokeBatch(ctx, req, reply.(*logv1.ProduceBatchResponse), call)
	}
	e, ok := c.r.requestEvent(args)
	if !ok {
		return c.invokeConsumer(args, reply, call)
	}
	if e.Op == Produce {
		e.Key = c.key(ctx)
	}
	ended := func(error) {}
	if req, ok := args.(*logv1.TopicProduceRequest); ok && req.GetDone() != "" {
		e.Batch = c.r.batches.Add(1)
		ended = c.beginFinish(e.Batch, req.GetDone())
	}
	i := c.begin(e)
	err := call()
	ended(err)
	if err != nil {
		c.fail(i, c.r.now(), err)
		return err
	}
	c.end(i, c.r.now(), func(e *Event) {
		e.Outcome = OK
		switch resp := reply.(type) {
		case *logv1.ProduceResponse:
			e.Offset = resp.GetOffset()
		case *logv1.ConsumeResponse:
			e.setRecord(resp.GetRecord())
		case *logv1.GetOffsetsResponse:
			e.Lowest, e.Next = resp.GetLowest(), resp.GetNext()
		case *logv1.TopicOffsetsResponse:
			e.Lowest, e.Next = resp.GetLowest(), resp.GetNext()
		}
	})
	return nil
}

func produceEvent(rec *logv1.Record) Event {
	return Event{Op: Produce, Sum: Sum(rec), Time: rec.GetTimestamp()}
}

func (e *Event) setRecord(rec *logv1.Record) {
	e.Offset, e.Sum, e.Time = rec.GetOffset(), Sum(rec), rec.GetTimestamp()
}

// setError sets the outcome of e from err. A produce with an unknown outcome has no end, because it may be
// appended at any later time.
func (e *Event) setError(err error) {
	info, _ := apierr.From(err)
	u := func(key string) uint64 { n, _ := info.Uint(key); return n }
	retry := apierr.RetryOf(info.Reason)
	switch {
	case e.Op == Produce && (retry == apierr.RetryElsewhere || retry == apierr.RetryLater || info.Reason == apierr.ReasonInvalid || info.Reason == apierr.ReasonRequestIDReused ||
		info.Reason == apierr.ReasonConflict || info.Reason == apierr.ReasonTopicNotFound || info.Reason == apierr.ReasonTopicLimit || info.Reason == apierr.ReasonConsumerLimit ||
		info.Reason == apierr.ReasonAlreadyDone || info.Reason == apierr.ReasonCursorMoved || info.Reason == apierr.ReasonQueueNotFound ||
		info.Reason == "" && (info.Code == codes.PermissionDenied || info.Code == codes.Unauthenticated)):
		e.Outcome = Refused
	case e.Op == Produce:
		e.Outcome, e.End = Unknown, Forever
	case info.Reason == apierr.ReasonOutOfRange:
		e.Outcome, e.Lowest, e.Next = OutOfRange, u(apierr.KeyLowest), u(apierr.KeyNext)
	case info.Reason == apierr.ReasonPositionUnknown:
		e.Outcome, e.Next = PositionUnknown, u(apierr.KeyVisible)
	}
}

// requestID is the metadata key of the request id. Produces with the same id count as one send.
const requestID = "logd-request-id"

// key returns a hash of the principal and the request id of a call, or 0 if the call has no id.
func (c *Conn) key(ctx context.Context) uint64 {
	md, _ := metadata.FromOutgoingContext(ctx)
	id := md.Get(requestID)
	if len(id) == 0 {
		return 0
	}
	h := fnv.New64a()
	_, _ = h.Write([]byte(c.caller.Principal)) // it never fails
	_, _ = h.Write([]byte{0})
	_, _ = h.Write([]byte(id[0]))
	return h.Sum64() | 1
}
