package kafka

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Recorder collects a history. Any goroutine may use it.
type Recorder struct {
	began time.Time

	mu      sync.Mutex // guards all below, and the state of the connections
	history History
	conns   []*conn
	err     error // about the first frame that could not be decoded
}

// NewRecorder returns a recorder for a topic with that many partitions.
func NewRecorder(partitions int) *Recorder {
	return &Recorder{began: time.Now(), history: History{Partitions: make([]Partition, partitions)}}
}

// Conn wraps a client's connection. Each of its requests must expect a response, which excludes acks=0.
func (r *Recorder) Conn(inner net.Conn) net.Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	c := &conn{Conn: inner, recorder: r, number: len(r.conns)}
	r.conns = append(r.conns, c)
	return c
}

// AddProcessed notes that a member of the group has processed a record.
func (r *Recorder) AddProcessed(partition int32, rec Record) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := &r.history.Partitions[partition]
	p.Processed = append(p.Processed, rec)
}

// Finish returns the history, without the logs. The clients must have ended.
func (r *Recorder) Finish() (*History, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		for _, p := range c.pending {
			r.err = cmp.Or(r.err, r.history.add(p.Call, p.request, p.request.ResponseKind()))
		}
		c.pending = nil
	}
	return &r.history, r.err
}

type conn struct {
	net.Conn
	recorder      *Recorder
	number        int
	written, read []byte // the incomplete frames
	pending       []pendingCall
}

type pendingCall struct {
	Call
	correlation int32
	request     kmsg.Request
}

func (c *conn) Write(b []byte) (int, error) {
	c.split(&c.written, b, c.begin)
	return c.Conn.Write(b)
}

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.split(&c.read, b[:n], c.end)
	return n, err
}

// split appends b to a buffer, and hands each complete frame to decode.
func (c *conn) split(buffer *[]byte, b []byte, decode func(*kbin.Reader) error) {
	r := c.recorder
	r.mu.Lock()
	defer r.mu.Unlock()
	*buffer = append(*buffer, b...)
	for len(*buffer) >= 4 {
		end := 4 + int(binary.BigEndian.Uint32(*buffer))
		if len(*buffer) < end {
			return
		}
		r.err = cmp.Or(r.err, decode(&kbin.Reader{Src: (*buffer)[4:end]}))
		*buffer = bytes.Clone((*buffer)[end:])
	}
}

func (c *conn) begin(frame *kbin.Reader) error {
	p := pendingCall{Call: Call{Connection: c.number, Start: time.Since(c.recorder.began), Code: NoResponse}}
	p.request = kmsg.RequestForKey(frame.Int16())
	p.request.SetVersion(frame.Int16())
	p.correlation = frame.Int32()
	p.Client = text(frame.NullableString())
	if p.request.IsFlexible() {
		kmsg.SkipTags(frame)
	}
	c.pending = append(c.pending, p)
	return p.request.ReadFrom(frame.Src)
}

func (c *conn) end(frame *kbin.Reader) error {
	if correlation := frame.Int32(); len(c.pending) == 0 || c.pending[0].correlation != correlation {
		return fmt.Errorf("connection %d got response %d out of order", c.number, correlation)
	}
	p := c.pending[0]
	c.pending = c.pending[1:]
	if p.request.Key() == kmsg.ApiVersions.Int16() {
		return nil // its response may have another version
	}
	if p.request.IsFlexible() {
		kmsg.SkipTags(frame)
	}
	resp := p.request.ResponseKind()
	if err := resp.ReadFrom(frame.Src); err != nil {
		return fmt.Errorf("%T: %w", resp, err)
	}
	p.End = time.Since(c.recorder.began)
	return c.recorder.history.add(p.Call, p.request, resp)
}
