package produce

import (
	"sync"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/pkg/proxy/relay"
	"github.com/logd-io/logd/pkg/record"
)

// opCost is what a held record costs beside its bytes.
const opCost = 256

type opState uint8

const (
	opWaiting  opState = iota // in the queue; never sent, or certainly not appended
	opInFlight                // its bytes are in a frozen batch
	opDone                    // offset, duplicate and err are final
)

// op is one request on its way: a record, or a ProduceBatch. Its appender's mu guards everything but
// msg until state is opDone. From then on the op belongs to the handler that waits for it.
type op struct {
	next, prev *op // in client's queue while opWaiting

	msg relay.Received // what the client sent; used by the handler before the op is queued

	state  opState
	gone   bool       // no handler waits any more; the goroutine that ends the op recycles it
	keyed  bool       // it has a key
	alone  bool       // travels alone, since a batch with it was refused as invalid
	buf    mem.Buffer // holds rec; nil once rec was copied into a batch
	rec    []byte     // the encoded Record; nil with buf
	key    [16]byte
	client *client // set from the time it is queued
	lane   *lane   // nil for a unary produce
	size   int     // what it counts in the bounds
	cost   int     // what its client was charged for it in the queue
	// Times are nanoseconds since the Service was made. due is 0 if the client has no
	// deadline.
	queued, due int64

	topic       string        // of rec
	expected    record.Offset // the offset that rec must get, if conditional
	conditional bool
	input       *record.Mark  // the done that the append of rec finishes; nil: none
	group       []record.Part // of a ProduceBatch, in place of rec and the four above
	place       place

	offset    record.Offset
	offsets   []record.Offset // of the parts of group
	position  record.Position // a node that has reached it shows the outcome; 0: the leader has not judged the op
	duplicate bool
	err       error
	span      trace.Span // of the client's call; nil: none is recorded
	by        string     // the node that decided the outcome; empty: none did
	// done has room for the one signal that the op is done, so that sending it never blocks.
	// Lanes do not use it.
	done  chan struct{}
	alarm *time.Timer // of the handler, kept with done; nil before the first
}

// opPool recycles ops with their channels. An op goes back only when its done channel is empty
// and no queue, batch or handler refers to it.
type opPool struct{ p sync.Pool }

func (p *opPool) get() *op {
	if o, ok := p.p.Get().(*op); ok {
		return o
	}
	return &op{done: make(chan struct{}, 1)}
}

func (p *opPool) put(o *op) {
	o.release()
	o.msg.Free()
	*o = op{done: o.done, alarm: o.alarm}
	p.p.Put(o)
}

// setAlarm returns a channel that fires when o is due, unless stopAlarm is called before. It is
// nil if o has no due time.
func (o *op) setAlarm(now int64) <-chan time.Time {
	switch left := time.Duration(o.due - now); {
	case o.due == 0:
		return nil
	case o.alarm == nil:
		o.alarm = time.NewTimer(left)
	default:
		o.alarm.Reset(left)
	}
	return o.alarm.C
}

func (o *op) stopAlarm() {
	if o.alarm != nil {
		o.alarm.Stop()
	}
}

// kind returns the kind of appender that o needs.
func (o *op) kind() kind {
	switch {
	case o.group != nil || o.hasCondition() || o.topic != record.DefaultTopic:
		return inParts
	case o.keyed:
		return keyed
	}
	return plain
}

// hasCondition returns whether the leader appends rec only at an offset, or only for an open input.
func (o *op) hasCondition() bool { return o.conditional || o.input != nil }

// topics returns the topics that o writes.
func (o *op) topics() (topics []string) {
	if o.group == nil {
		return []string{o.topic}
	}
	for i := range o.group {
		topics = append(topics, o.group[i].Topic)
	}
	return topics
}

// count returns the number of o's records.
func (o *op) count() (n uint32) {
	for i := range o.group {
		n += o.group[i].Count
	}
	return max(n, 1)
}

// bytes returns how many bytes the records that o holds take in a batch.
func (o *op) bytes() (n int) {
	if o.group == nil {
		return record.SizeInBatch(len(o.rec))
	}
	for i := range o.group {
		n += len(o.group[i].Records)
	}
	return n
}

// release frees the record's bytes.
func (o *op) release() {
	if o.buf != nil {
		o.buf.Free()
	}
	o.buf, o.rec = nil, nil
	for i := range o.group {
		o.group[i].Records = nil
	}
}

// load returns what o counts in the bounds of all records, and in those of streams.
func (o *op) load() (all, streams load) {
	all = load{1, int64(o.size)}
	if o.lane != nil {
		streams = all
	}
	return all, streams
}
