// Package bulktls lets a TLS connection send a large write, and receive a backlog, with few system calls.
//
// crypto/tls makes a system call for each TLS record of 16 KiB. A connection of this package joins the TLS
// records of one Write, and sends all of them before that Write returns. Here "record" always means a TLS record.
package bulktls

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
)

// WriteBufferBytes is the size for the write buffer of a gRPC client on such a connection. That many bytes plus their TLS record
// headers fit into a pooled buffer of 128 KiB. Like this package, gRPC holds its buffer only while it writes.
const WriteBufferBytes = 112 << 10

// joinBytes is the most that one system call sends. A connection has that memory only during a Write.
const joinBytes = 256 << 10

// Client makes a client's handshake on raw, and returns the secure connection. If that fails, the caller
// closes raw.
func Client(ctx context.Context, raw net.Conn, conf *tls.Config) (net.Conn, error) {
	transport, wrap := Layers(raw)
	secure := tls.Client(transport, conf)
	if err := secure.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return wrap(secure), nil
}

// Layers is for callers that do their own handshake. They run TLS over transport, pass the TLS connection to wrap, and
// use the connection that wrap returns.
func Layers(raw net.Conn) (transport net.Conn, wrap func(secure net.Conn) net.Conn) {
	j := &joiner{Conn: raw}
	return j, func(secure net.Conn) net.Conn { return &conn{Conn: secure, below: j} }
}

// conn is the TLS connection. It tells the joiner below it how large each Write is.
type conn struct {
	net.Conn
	writing sync.Mutex // held during a Write, so that below.expected describes a single Write
	below   *joiner
}

// Write sends p. After an error the connection takes no more writes, and the peer may lack some of the bytes
// that Write counts.
func (c *conn) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.below.expected.Store(int64(len(p)))
	return c.Conn.Write(p)
}

// joiner is the connection that TLS writes its records to, one at a time.
//
// It holds records back only while it expects more bytes. A record is longer than its plaintext, so the last
// record of a Write always ends the wait. TLS thus sees every error, and its Close interrupts every send.
type joiner struct {
	net.Conn
	expected atomic.Int64 // TLS is about to write at least this many bytes
	held     *[]byte      // records that are not sent yet, from the pool; nil: none
}

// Write adds record to the held records. It sends them when the buffer is full or it expects no more bytes.
func (j *joiner) Write(record []byte) (int, error) {
	left := j.expected.Add(-int64(len(record)))
	isLast := left <= 0
	if j.held != nil && len(*j.held)+len(record) > cap(*j.held) {
		if err := j.flush(); err != nil {
			return 0, err
		}
	}
	if j.held == nil {
		if isLast {
			return j.Conn.Write(record)
		}
		size := int64(len(record)) + left
		j.held = buffers.Pool.Get(int(min(size+size/32, joinBytes))) // with free space for the headers of records
		*j.held = (*j.held)[:0]
	}
	*j.held = append(*j.held, record...)
	if isLast {
		if err := j.flush(); err != nil {
			return 0, err
		}
	}
	return len(record), nil
}

// flush sends the held records and frees their memory.
func (j *joiner) flush() error {
	_, err := j.Conn.Write(*j.held)
	buffers.Pool.Put(j.held)
	j.held = nil
	return err
}
