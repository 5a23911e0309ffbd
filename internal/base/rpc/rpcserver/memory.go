package rpcserver

import (
	"cmp"

	"github.com/logd-io/logd/internal/base/limits/membudget"
)

const (
	// A request is in memory as received, as taken by its handler, and in the handler's copy.
	requestCopies   = 3
	maxDeflateRatio = 1032
	// compressorBytes is the state of a gzip writer.
	compressorBytes = 1 << 20
)

// callMemory has the reservations of a call, apart from those of its queued messages.
type callMemory struct {
	account *membudget.Account    // constant once the call is admitted
	call    membudget.Reservation // until the handler has returned and the status is sent
	window  membudget.Reservation // for stream.received
	request membudget.Reservation // for the request that the handler waits for, or took last
	isWide  bool                  // window covers Config.StreamWindow until the call ends
}

// admit reserves the memory of a new call with these headers, or returns OVERLOADED. mu is held, as for all methods here.
func (st *stream) admit(account *membudget.Account, headerBytes int) error {
	c := st.conn
	m := &st.memory
	st.maxMessageBytes = cmp.Or(c.cfg.MaxMessageBytesOf[st.name], c.cfg.MaxMessageBytes)
	m.account = account
	m.call = account.Reserve(membudget.Calls)
	m.window = account.Reserve(membudget.Windows)
	m.request = account.Reserve(membudget.Requests)
	m.isWide = c.account == nil
	size := c.cfg.CallBytes + headerBytes
	if c.cfg.IsEssential != nil && c.cfg.IsEssential(st.name) {
		m.call.Set(size)
		return nil
	}
	return m.call.Require(size)
}

// openingWindow returns how many bytes a client may send on a new call. They arrive before any reservation, so a client
// with a budget gets no more than HTTP/2's default.
func (c *Conn) openingWindow() int {
	if c.account == nil {
		return c.cfg.StreamWindow
	}
	return initialWindow
}

// window returns how many bytes may wait for the handler.
func (st *stream) window() int {
	if st.memory.isWide {
		return st.conn.cfg.StreamWindow
	}
	return initialWindow
}

// reserveReceived accounts for the bytes that wait for the handler, or returns OVERLOADED. A stream that sends much gets
// the wide window if memory is plentiful.
func (st *stream) reserveReceived() error {
	m := &st.memory
	size := st.received.capacity()
	if !m.isWide && st.method.IsClientStream && st.received.len() >= maxFrameBytes/2 {
		m.isWide = m.window.TrySpare(2 * st.conn.cfg.StreamWindow)
	}
	switch {
	case m.isWide:
		return nil
	case size <= membudget.SmallBytes || st.isReceiving && m.request.Size() > 0:
		size = 0
	}
	return m.window.Require(size)
}

// requestCost returns the memory that the first message needs. It is 0 until the prefix has arrived.
func (st *stream) requestCost() int {
	missing, err := st.missing()
	have := st.received.bytes()
	switch size := len(have) + missing; {
	case err != nil || len(have) < prefixBytes:
		return 0
	case have[0] != 0: // the size after decompression is unknown
		return costOf(min(maxDeflateRatio*size, st.maxMessageBytes))
	default:
		return costOf(size)
	}
}

// costOf returns the reservation for a request of size bytes.
func costOf(size int) int {
	if size <= membudget.SmallBytes {
		return 0
	}
	return requestCopies * size
}

// isRequestReserved returns whether the first message may arrive whole.
func (st *stream) isRequestReserved() bool { return st.memory.request.Size() >= st.requestCost() }

// reserveRequest reserves the memory of the first message. It unlocks mu while it waits. A stream waits as long as its
// client does.
func (st *stream) reserveRequest() (err error) {
	c := st.conn
	cost := st.requestCost()
	if st.memory.request.Try(cost) {
		return nil
	}
	// Waiting under mu would stop the calls that have to free the memory.
	// The wait uses its own reservation, since the reader looks at st.memory meanwhile.
	r := st.memory.account.Reserve(membudget.Requests)
	c.mu.Unlock()
	if st.method.IsClientStream {
		err = r.Wait(st.ctx, cost)
	} else {
		err = r.WaitBriefly(st.ctx, cost)
	}
	c.mu.Lock()
	if err = cmp.Or(st.refusal, st.check(), err); err != nil {
		r.Release()
	}
	st.memory.request = r
	return err
}

// responseUse returns what the call's queued messages count as.
func (st *stream) responseUse() membudget.Use {
	if st.method.Unary == nil && !st.method.IsClientStream {
		return membudget.Streams
	}
	return membudget.Responses
}

// dropReceived frees the bytes that the handler has not taken.
func (st *stream) dropReceived() {
	st.received.release()
	st.memory.window.Release()
}

// releaseIfOver releases what a call no longer needs once its handler has returned.
func (st *stream) releaseIfOver() {
	if !st.hasReturned {
		return
	}
	st.memory.request.Release()
	// A call whose status is unsent still takes memory. Otherwise a client that does not read would escape the budget.
	if st.conn.streams[st.id] != st {
		st.memory.call.Release()
	}
}
