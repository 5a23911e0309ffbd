package rpcserver

import (
	"encoding/binary"
	"runtime"

	"golang.org/x/net/http2"

	"github.com/logd-io/logd/internal/base/limits/membudget"
)

const (
	// No DATA frame is added to out once it has writeBytes, so one write takes at most a frame more.
	writeBytes = 96 << 10
	// The reader pauses while out has maxOutBytes. A client that does not read thus gets no more responses to hold.
	maxOutBytes = 128 << 10
	// largeWriteBytes and maxLargeOutBytes replace these limits while a client reads fast, and the budget has spare memory.
	largeWriteBytes  = 480 << 10
	maxLargeOutBytes = 512 << 10
	// maxYields limits how often the writer lets other goroutines go first.
	maxYields = 6
)

// putFrame adds a frame to out, and returns its payload for the caller to fill. It starts the writer. mu is held, as
// for all methods that begin with "put".
func (c *Conn) putFrame(kind http2.FrameType, flags http2.Flags, id uint32, size int) (payload []byte) {
	if c.phase >= phaseLingering {
		// The connection's last frame is in out already. The caller fills a payload that is never sent.
		return make([]byte, size)
	}
	frame := c.out.extend(frameHeaderBytes + size)
	binary.BigEndian.PutUint32(frame, uint32(size)<<8|uint32(kind))
	frame[4] = byte(flags)
	binary.BigEndian.PutUint32(frame[5:], id)
	if !c.isWriting {
		c.isWriting = true
		c.server.workers.start((*writer)(c))
	}
	return frame[frameHeaderBytes:]
}

// putNumber adds a frame whose payload is one number.
func (c *Conn) putNumber(kind http2.FrameType, id, n uint32) {
	binary.BigEndian.PutUint32(c.putFrame(kind, 0, id, 4), n)
}

func (c *Conn) putSettings(settings ...http2.Setting) {
	payload := c.putFrame(http2.FrameSettings, 0, 0, 6*len(settings))[:0]
	for _, s := range settings {
		payload = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16(payload, uint16(s.ID)), s.Val)
	}
}

func (c *Conn) putPing(flags http2.Flags, data [8]byte) {
	copy(c.putFrame(http2.FramePing, flags, 0, len(data)), data[:])
}

func (c *Conn) putGoAway(lastStream uint32, code http2.ErrCode, why string) {
	payload := c.putFrame(http2.FrameGoAway, 0, 0, 8+len(why))
	binary.BigEndian.PutUint32(payload, lastStream)
	binary.BigEndian.PutUint32(payload[4:], uint32(code))
	copy(payload[8:], why)
}

// outLimits returns the sizes of out at which DATA frames wait, and at which the reader does. mu is held.
func (c *Conn) outLimits() (data, all int) {
	if c.hasLargeWrites {
		return largeWriteBytes, maxLargeOutBytes
	}
	return writeBytes, maxOutBytes
}

// isOutFull returns whether the reader must wait for the writer. mu is held.
func (c *Conn) isOutFull() bool {
	_, limit := c.outLimits()
	return c.out.len() >= limit
}

// hasFreeSpace returns whether a DATA frame may be added to out. mu is held.
func (c *Conn) hasFreeSpace() bool {
	limit, _ := c.outLimits()
	return c.sendWindow > 0 && c.out.len() < limit
}

// chooseWriteSize sets the limits for the write that follows one of size bytes. out is empty, and mu is held.
func (c *Conn) chooseWriteSize(size int) {
	if size > maxFrameBytes { // smaller writes would gain nothing, and need not read the clock
		c.pace.Note(size)
	}
	c.hasLargeWrites = c.pace.IsFast() && c.account.HasSpare(membudget.Streams)
	_, c.out.maxGuess = c.outLimits()
}

// memoryOfWrite returns what to reserve during the write of frames. If the write blocks, out fills again. mu is held.
func (c *Conn) memoryOfWrite(frames *queue) int {
	switch {
	case c.hasLargeWrites:
		return frames.capacity() + maxLargeOutBytes
	case frames.len() > maxFrameBytes, frames.capacity() > maxOutBytes:
		return 2 * frames.capacity()
	}
	return 0
}

// pump lets the sendable calls take turns at adding a frame, while there is free space. mu is held.
func (c *Conn) pump() {
	for c.sendable.Len() > 0 && c.hasFreeSpace() {
		st := c.sendable.Front().Value.(*stream)
		c.sendable.MoveToBack(st.turn)
		st.putData()
	}
}

// writer is a connection as the task that calls write.
type writer Conn

func (w *writer) run() {
	c := (*Conn)(w)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.write()
}

// write writes out until it is empty, and then clears isWriting, which the caller has set. mu is held, except during
// the writes.
func (c *Conn) write() {
	for c.out.len() > 0 && c.phase < phaseClosed {
		c.gather()
		frames := c.out.take()
		size := frames.len()
		c.chooseWriteSize(size)
		needed := c.memoryOfWrite(&frames)
		c.pump()
		c.progress.Signal()
		// The write may block on a slow client, and must not stop the reader and the handlers. isWriting keeps the order.
		c.mu.Unlock()
		memory := c.account.Reserve(membudget.Streams)
		if needed > 0 {
			memory.Set(needed)
		}
		_, err := c.in.conn.Write(frames.bytes())
		frames.release()
		memory.Release()
		if err != nil {
			c.Close()
		}
		c.mu.Lock()
		// The socket takes a ping even if the client is dead, so that write is no sign of life.
		if size != pingFrameBytes {
			c.keepalive.wroteAt = c.in.now()
		}
	}
	c.isWriting = false
	c.lingerIfDrained()
	c.progress.Signal()
}

// gather lets other goroutines run while they add to out, if more frames are likely to follow at once. One system call
// then sends the responses to all calls of a commit, or several bursts of a stream. mu is held.
func (c *Conn) gather() {
	for range maxYields {
		before := c.out.len()
		if !c.hasFreeSpace() || c.unaryCalls == 0 && before < maxFrameBytes/2 {
			return
		}
		c.mu.Unlock()
		runtime.Gosched()
		c.mu.Lock()
		if c.out.len() == before {
			return
		}
	}
}
