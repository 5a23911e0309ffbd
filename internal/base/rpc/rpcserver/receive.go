package rpcserver

import (
	"cmp"
	"encoding/binary"
	"io"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
)

// prefixBytes is the size of what precedes each message in a stream:
//
//	0, or 1 for "compressed" | length u32, big endian | message
const prefixBytes = 5

// store adds received data, and wakes the handler if it can go on. mu is held.
func (st *stream) store(data []byte) {
	// After a refusal the buffer has lost bytes. Later requests would be misread, or handled after a gap.
	if st.isEnded || st.refusal != nil {
		st.discardRequests()
		return
	}
	if len(data) > 0 {
		copy(st.received.extend(len(data)), data)
	}
	missing, err := st.missing()
	if overloaded := st.reserveReceived(); overloaded != nil {
		st.stopReceiving(cmp.Or(err, overloaded)) // OVERLOADED would invite a retry of a message that can never fit
		st.readable.Fire()
		return
	}
	if missing > maxGuessBytes && st.isReceiving && st.isRequestReserved() {
		st.received.expect(missing)
	}
	hasOutcome := missing <= 0 || err != nil || st.isHalfClosed
	// Only the handler reserves a large message's memory. Until it has, the client gets no window for the rest.
	if hasOutcome || !st.isRequestReserved() {
		st.readable.Fire()
	}
	st.renewWindow()
}

// missing returns how many bytes the first message or its prefix still lacks, which is not positive if the message is
// complete. It returns an error if the message is too large. mu is held.
func (st *stream) missing() (int, error) {
	have := st.received.bytes()
	if len(have) < prefixBytes {
		return prefixBytes - len(have), nil
	}
	size := binary.BigEndian.Uint32(have[1:])
	limit := st.maxMessageBytes
	// Refuse by the prefix, before the client gets window and memory for the message.
	if uint64(size) > uint64(limit) {
		return 0, TooLarge("the message", int64(size), limit)
	}
	return prefixBytes + int(size) - len(have), nil
}

// renewWindow lets the client send up to st.window() bytes that the handler has not taken. While the handler waits for
// a reserved message, the client may also send all of that one and a frame more: nghttp2 and nginx do not end a stream whose
// window is 0, not even with an empty frame. mu is held.
func (st *stream) renewWindow() {
	if st.isHalfClosed {
		return
	}
	c := st.conn
	granted := st.recvWindow + st.arriving
	credit := st.window() - st.received.len() - granted
	if missing, _ := st.missing(); st.isReceiving && missing >= granted && st.isRequestReserved() {
		credit = max(credit, missing+maxFrameBytes-granted)
	} else if credit < st.window()/4 {
		return
	}
	st.recvWindow += credit
	c.putNumber(http2.FrameWindowUpdate, st.id, uint32(credit))
}

// RecvMsg decodes the next request into m. It returns io.EOF after the last. After a request that it refuses, it
// keeps returning that error. The handler can still respond to the earlier requests, but the call cannot end with OK.
func (st *stream) RecvMsg(m any) error {
	data, format, err := st.nextMessage()
	if err != nil {
		return err
	}
	if format != 0 {
		data, err = st.decompress(data, format)
		if err != nil {
			return st.refuse(err)
		}
		st.conn.mu.Lock()
		st.memory.request.Set(min(st.memory.request.Size(), costOf(data.Len())))
		st.conn.mu.Unlock()
	}
	defer data.Free()
	if err := st.conn.cfg.Services.Codec().Unmarshal(data, m); err != nil {
		return st.refuse(status.Errorf(codes.Internal, "grpc: failed to unmarshal the received message: %v", err))
	}
	return nil
}

// refuse calls stopReceiving, and returns err.
func (st *stream) refuse(err error) error {
	st.conn.mu.Lock()
	defer st.conn.mu.Unlock()
	st.stopReceiving(err)
	return err
}

// stopReceiving discards all requests that the handler has not taken, because of the status err. mu is held.
func (st *stream) stopReceiving(err error) {
	st.refusal = err
	st.dropReceived()
}

// nextMessage waits for a message, and returns a copy with the first byte of its prefix. If the method takes one
// request, it also waits for the end of the stream.
func (st *stream) nextMessage() (data mem.BufferSlice, format byte, err error) {
	st.conn.mu.Lock()
	defer st.conn.mu.Unlock()
	st.memory.request.Release() // the handler is done with the last request
	for {
		if err := cmp.Or(st.refusal, st.check()); err != nil {
			return nil, 0, err
		}
		missing, err := st.missing()
		switch isSingle := !st.method.IsClientStream; {
		case err != nil:
		case missing < 0 && isSingle:
			err = status.Error(codes.Internal, "the method takes one request, but got more")
		case !st.isRequestReserved():
			if err = st.reserveRequest(); err == nil {
				continue
			}
		case missing <= 0 && (st.isHalfClosed || !isSingle):
			data, format = st.takeMessage(st.received.len() + missing)
			return data, format, nil
		case !st.isHalfClosed:
			st.isReceiving = true
			st.renewWindow()
			st.await(&st.readable)
			st.isReceiving = false
			continue
		case st.received.len() > 0:
			err = status.Error(codes.Internal, "the stream ends within a message")
		case isSingle && !st.hasRequest:
			err = status.Error(codes.Internal, "the method takes one request, but got none")
		default:
			return nil, 0, io.EOF
		}
		st.stopReceiving(err)
		return nil, 0, err
	}
}

// takeMessage removes the first message, which ends at the given byte, and returns it. mu is held.
func (st *stream) takeMessage(end int) (data mem.BufferSlice, format byte) {
	have := st.received.bytes()
	format, message := have[0], have[prefixBytes:end]
	switch {
	case mem.IsBelowBufferPoolingThreshold(len(message)):
		data = mem.BufferSlice{mem.Copy(message, nil)}
		st.received.consume(end)
	case len(message) > max(maxGuessBytes, st.received.capacity()/2): // a copy would take as much memory
		data = mem.BufferSlice{st.received.handOver(prefixBytes, end)}
	default:
		pooled := buffers.Pool.Get(max(len(message), buffers.MinPooled))
		*pooled = (*pooled)[:copy(*pooled, message)]
		data = mem.BufferSlice{mem.NewBuffer(pooled, &buffers.Pool)}
		st.received.consume(end)
	}
	// A large message has grown the buffer beyond what the window's reservation covers.
	if st.received.capacity() > 2*(st.window()+1) {
		st.received.shrink()
	}
	if !st.memory.isWide && st.received.len() == 0 {
		st.memory.window.Release()
	}
	st.hasRequest = true
	st.renewWindow()
	return data, format
}

// decompress returns the content of a message whose prefix begins with format. It frees compressed.
func (st *stream) decompress(compressed mem.BufferSlice, format byte) (mem.BufferSlice, error) {
	defer compressed.Free()
	if format != 1 || st.decompressor == nil {
		return nil, status.Errorf(codes.Internal, "a message has the format %d, which does not fit the call's grpc-encoding", format)
	}
	source := compressed.Reader()
	defer source.Close()
	plain, err := st.decompressor.Decompress(source)
	if err != nil {
		return nil, status.Errorf(codes.Internal, "a message cannot be decompressed: %v", err)
	}
	if closer, ok := plain.(io.Closer); ok {
		defer closer.Close()
	}
	limit := st.maxMessageBytes
	// A small message can expand a thousandfold, so the limit applies while reading.
	data, err := mem.ReadAll(io.LimitReader(plain, int64(limit)+1), &buffers.Pool)
	switch {
	case err != nil:
		err = status.Errorf(codes.Internal, "a message cannot be decompressed: %v", err)
	case data.Len() > limit:
		err = TooLarge("the decompressed message", UnknownSize, limit)
	default:
		return data, nil
	}
	data.Free()
	return nil, err
}
