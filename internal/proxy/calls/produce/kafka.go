package produce

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/calls/session"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// KafkaCall collects the outcomes of the batches in one Produce request of a Kafka client. A batch frees its memory
// when it has its outcome, even if nobody waits for the call yet. So a client that reads no responses keeps no records.
type KafkaCall struct {
	svc       *Service
	principal string
	from      net.Addr
	session   *session.Session
	settled   chan struct{} // capacity 1: signals that pending has reached 0

	mu       sync.Mutex
	outcomes []KafkaOutcome // guarded by mu
	pending  int            // batches without an outcome; guarded by mu
	servedBy string         // guarded by mu
}

// KafkaOutcome is the outcome of one batch.
type KafkaOutcome struct {
	Offset record.Offset // of its first record
	Err    error
	// AppendTime is the timestamp of its records in a topic with LogAppendTime, in Unix nanoseconds. Otherwise it is 0.
	AppendTime int64
}

// MaxRecordBytes returns the size of the largest record that the proxy accepts.
func (svc *Service) MaxRecordBytes() int { return svc.cfg.MaxRecordBytes }

// NewKafkaCall begins a call. The batches of all calls of one connection are appended in the order of Append (KF2).
func (svc *Service) NewKafkaCall(ctx context.Context, principal string) (*KafkaCall, error) {
	s, _, err := svc.sessions.Of(ctx, principal)
	if err != nil {
		return nil, err
	}
	return &KafkaCall{svc: svc, principal: principal, from: connectionOf(ctx), session: s, settled: make(chan struct{}, 1)}, nil
}

// Append queues a batch, and takes ownership of its arguments. buf consists of the records of the group's parts.
// The reservation takes the place of the bounds on held records.
func (c *KafkaCall) Append(group []record.Part, buf mem.Buffer, memory membudget.Reservation) {
	o := c.svc.ops.get()
	o.kafka = c
	o.group = group
	o.buf = buf
	o.memory = memory
	o.size = buf.Len() + opCost
	c.mu.Lock()
	o.kafkaIndex = len(c.outcomes)
	c.outcomes = append(c.outcomes, KafkaOutcome{Err: apierr.OutcomeUnknown{}})
	c.pending++
	c.mu.Unlock()
	if _, err := c.svc.queue(c.principal, o, c.from); err != nil {
		o.err = err
		c.finish(o)
	}
}

// Refuse adds the outcome of a batch that the caller has refused itself.
func (c *KafkaCall) Refuse(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outcomes = append(c.outcomes, KafkaOutcome{Err: err})
}

// finish notes the outcome of o, and recycles it.
func (c *KafkaCall) finish(o *op) {
	defer c.svc.ops.put(o)
	o.memory.Release()
	if o.err == nil {
		// The session advances before the client has its response, or its next read could miss the batch (X28).
		c.session.Appended(o.position, o.duplicate)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.outcomes[o.kafkaIndex] = KafkaOutcome{Offset: o.offset, Err: o.err, AppendTime: o.appendTime}
	if o.servedBy != "" {
		c.servedBy = o.servedBy
	}
	c.pending--
	if c.pending == 0 {
		wait.Wake(c.settled)
	}
}

// Wait returns an outcome for each call of Append or Refuse, in their order, and the node that decided the last one.
// If the proxy stops first, the missing outcomes are unknown.
func (c *KafkaCall) Wait() (_ []KafkaOutcome, servedBy string) {
	if !awaitKafka(c, c.svc.relay.Ending().Done()) {
		grace := time.NewTimer(finalGrace)
		defer grace.Stop()
		awaitKafka(c, grace.C)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.outcomes), c.servedBy
}

// awaitKafka reports whether all batches of c had their outcomes before stop.
func awaitKafka[T any](c *KafkaCall, stop <-chan T) bool {
	for c.isPending() {
		select {
		case <-c.settled:
		case <-stop:
			return false
		}
	}
	return true
}

func (c *KafkaCall) isPending() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pending > 0
}

// borrowRecords encodes the parts of Kafka's batches without copying their records, which may have 16 MiB. The ops keep
// their buffers.
func (b *batch) borrowRecords() {
	heads := make([]byte, 0, b.maxPartHeads())
	b.records = make(mem.BufferSlice, 0, 2*len(b.parts))
	for _, o := range b.ops {
		start := 0
		for i := range o.group {
			p := &b.parts[o.location.part+i]
			heads = record.AppendPartHead(heads[len(heads):], &p.Part, p.size)
			b.records = append(b.records, mem.SliceBuffer(heads), o.buf.Slice(start, start+p.size))
			start += p.size
		}
	}
}
