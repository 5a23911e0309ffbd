package rpcserver

import (
	"io"
	"net"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
)

// maxReadBytes is the most that one read of a connection takes.
const maxReadBytes = 128 << 10

// input is a buffered reader whose buffer is about as large as its last read. A quiet connection thus holds almost no
// memory, and a busy one needs few system calls.
type input struct {
	conn     net.Conn
	opened   time.Time
	lastRead atomic.Int64 // when bytes last came, as now counts

	unread    []byte  // a part of small or large
	lastSize  int     // of the last read, plus that of the one before if the last only waited for bytes
	isWaiting bool    // the last read has emptied the socket, so the next one may block
	large     *[]byte // from the pool; nil: small is the buffer
	small     [256]byte
}

// now returns the age of the connection.
func (in *input) now() time.Duration { return time.Since(in.opened) }

// next returns between one and n bytes, which are valid until the next call.
func (in *input) next(n int) ([]byte, error) {
	for len(in.unread) == 0 {
		buf := in.buffer()
		size, err := in.conn.Read(buf)
		if size == 0 && err != nil {
			return nil, err
		}
		if !in.isWaiting || size < len(buf) {
			in.lastSize = 0
		}
		in.unread = buf[:size]
		in.lastSize += size
		in.isWaiting = size < len(buf)
		in.lastRead.Store(int64(in.now()))
	}
	n = min(n, len(in.unread))
	part := in.unread[:n]
	in.unread = in.unread[n:]
	return part, nil
}

// buffer returns the memory for the next read.
func (in *input) buffer() []byte {
	// A large buffer is not held while the read blocks: thousands of clients may each send one large request.
	if in.lastSize < len(in.small) || in.isWaiting && in.lastSize > buffers.MinPooled {
		in.release()
		return in.small[:]
	}
	want := min(max(2*in.lastSize, buffers.MinPooled), maxReadBytes)
	if in.large == nil || cap(*in.large) < want || cap(*in.large) > 4*want {
		in.release()
		in.large = buffers.Pool.Get(want)
	}
	return (*in.large)[:cap(*in.large)]
}

// Read serves the framer.
func (in *input) Read(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	part, err := in.next(len(b))
	return copy(b, part), err
}

// discard skips n bytes.
func (in *input) discard(n int) error {
	_, err := io.CopyN(io.Discard, in, int64(n))
	return err
}

// release gives the pooled buffer back.
func (in *input) release() {
	if in.large != nil {
		buffers.Pool.Put(in.large)
	}
	in.large, in.unread = nil, nil
}
