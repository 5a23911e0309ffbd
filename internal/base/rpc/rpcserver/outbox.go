package rpcserver

import (
	"google.golang.org/grpc/mem"

	"github.com/logd-io/logd/internal/base/limits/membudget"
)

const (
	maxUnsentBytes  = 64 << 10 // an outbox holds at most this and one message
	messageOverhead = 128      // the memory that a queued message takes beside its bytes
)

// message is an encoded message, or a burst of them.
type message struct {
	prefix [prefixBytes]byte
	data   mem.BufferSlice // freed only as a whole, since one piece may own the memory of the others
	copied int             // how much of prefix has been copied
	piece  int             // the first piece of data that has not been copied entirely
	at     int             // how much of that piece has been copied
	memory membudget.Reservation
}

func (m *message) free() {
	m.data.Free()
	m.memory.Release()
}

// copyTo copies the next bytes of m, and returns their number. It is less than len(b) only at the end of m.
func (m *message) copyTo(b []byte) int {
	n := copy(b, m.prefix[m.copied:])
	m.copied += n
	for m.piece < len(m.data) {
		rest := m.data[m.piece].ReadOnlyData()[m.at:]
		copied := copy(b[n:], rest)
		n += copied
		if copied < len(rest) {
			m.at += copied
			break
		}
		m.piece++
		m.at = 0
	}
	return n
}

func (m *message) isCopied() bool { return m.copied == prefixBytes && m.piece == len(m.data) }

// outbox has the messages of a call that wait for flow control or for the writer. It refers to their memory, which the
// streams of many clients may share.
type outbox struct {
	size     int // the bytes that are not copied yet
	messages []message
	single   [1]message // the memory of messages while the client keeps up
}

func (o *outbox) hasFreeSpace() bool { return o.size+len(o.messages)*messageOverhead < maxUnsentBytes }

func (o *outbox) add(m message) {
	if len(o.messages) == 0 {
		o.messages = o.single[:0]
	}
	o.messages = append(o.messages, m)
	o.size += prefixBytes - m.copied + m.data.Len()
}

// moveTo fills b with the next bytes, and frees the messages that it completes. b is no longer than o.size.
func (o *outbox) moveTo(b []byte) {
	o.size -= len(b)
	for len(b) > 0 {
		first := &o.messages[0]
		b = b[first.copyTo(b):]
		if first.isCopied() {
			first.free()
			*first = message{}
			o.messages = o.messages[1:]
		}
	}
	if o.size == 0 {
		o.release()
	}
}

// release frees all messages.
func (o *outbox) release() {
	for _, m := range o.messages {
		m.free()
	}
	*o = outbox{}
}
