package rpcserver

import (
	"errors"
	"io"
	"math"
	"net"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// violation is a client's error that ends its connection.
type violation struct {
	code http2.ErrCode
	why  string
}

func (v violation) Error() string { return v.why }

// read handles the client's frames until the connection fails or the client breaks a rule.
func (c *Conn) read() error {
	frames := http2.NewFramer(nil, &c.in)
	frames.SetMaxReadFrameSize(maxFrameBytes)
	frames.ReadMetaHeaders = hpack.NewDecoder(headerTableBytes, nil)
	frames.MaxHeaderListSize = uint32(c.cfg.MaxHeaderBytes)
	if err := c.readPreface(frames); err != nil {
		return err
	}
	for {
		header, err := frames.ReadFrameHeader()
		switch {
		case err != nil:
		case header.Type == http2.FrameData:
			err = c.readData(header)
		default:
			err = c.handle(frames.ReadFrameForHeader(header))
		}
		if err != nil {
			return err
		}
	}
}

// readPreface reads the client's preface and its first settings, which complete the handshake.
func (c *Conn) readPreface(frames *http2.Framer) error {
	preface := make([]byte, len(http2.ClientPreface))
	if _, err := io.ReadFull(&c.in, preface); err != nil {
		return err
	}
	if string(preface) != http2.ClientPreface {
		return violation{http2.ErrCodeProtocol, "this is not HTTP/2"}
	}
	first, err := frames.ReadFrame()
	if err != nil {
		return err
	}
	if settings, ok := first.(*http2.SettingsFrame); !ok || settings.IsAck() {
		return violation{http2.ErrCodeProtocol, "the first frame must be a SETTINGS frame"}
	}
	// The handshake's deadline lasts until here, since no ping would end a client that stalls earlier.
	if err := c.raw.SetDeadline(time.Time{}); err != nil {
		return err
	}
	c.startTimers()
	return c.handle(first, nil)
}

// lockForFrame locks mu as soon as the client has read enough of the responses to its earlier frames. It returns an
// error, with mu locked, if the connection is closed.
func (c *Conn) lockForFrame() error {
	c.mu.Lock()
	// Flow control does not limit the responses to pings and settings, so a client that never reads could fill the memory.
	for c.isOutFull() && c.phase < phaseClosed {
		c.progress.Wait()
	}
	if c.phase == phaseClosed {
		return net.ErrClosed
	}
	return nil
}

// handle acts on the framer's result for any frame but DATA.
func (c *Conn) handle(frame http2.Frame, err error) error {
	if err != nil {
		return c.handleFramerError(err)
	}
	if headers, ok := frame.(*http2.MetaHeadersFrame); ok {
		return c.open(headers)
	}
	err = c.lockForFrame()
	defer c.mu.Unlock()
	if err != nil {
		return err
	}
	switch f := frame.(type) {
	case *http2.SettingsFrame:
		return c.applySettings(f)
	case *http2.WindowUpdateFrame:
		return c.addWindow(f.StreamID, int(f.Increment))
	case *http2.PingFrame:
		return c.handlePing(f)
	case *http2.RSTStreamFrame:
		if st := c.streams[f.StreamID]; st != nil {
			st.remove()
		}
	case *http2.PushPromiseFrame:
		return violation{http2.ErrCodeProtocol, "a client cannot push"}
	}
	return nil // PRIORITY, GOAWAY and unknown frames need no action
}

// handleFramerError resets a stream if err affects only that one. It returns any other error.
func (c *Conn) handleFramerError(err error) error {
	malformed, ok := errors.AsType[http2.StreamError](err)
	if !ok {
		return err
	}
	err = c.lockForFrame()
	defer c.mu.Unlock()
	c.reset(malformed.StreamID, malformed.Code)
	return err
}

// applySettings applies and acknowledges the client's settings. mu is held.
func (c *Conn) applySettings(f *http2.SettingsFrame) error {
	if f.IsAck() {
		return nil
	}
	before := c.streamWindow
	err := f.ForeachSetting(func(s http2.Setting) error {
		switch s.ID {
		case http2.SettingInitialWindowSize:
			c.streamWindow = int(s.Val)
		case http2.SettingMaxHeaderListSize:
			c.maxHeaderBytes = int(min(s.Val, math.MaxInt32))
		case http2.SettingHeaderTableSize:
			c.encoder.SetMaxDynamicTableSize(s.Val)
		}
		return s.Valid()
	})
	if err != nil {
		return err
	}
	c.putFrame(http2.FrameSettings, http2.FlagSettingsAck, 0, 0)
	if change := c.streamWindow - before; change != 0 {
		for _, st := range c.streams {
			if int64(st.sendWindow)+int64(change) > maxWindow {
				return violation{http2.ErrCodeFlowControl, "the window of a stream overflows"}
			}
			st.sendWindow += change
			st.schedule()
		}
		c.pump()
	}
	return nil
}

// addWindow enlarges the window of a stream or, for the id 0, of the connection. mu is held.
func (c *Conn) addWindow(id uint32, n int) error {
	switch st := c.streams[id]; {
	case id == 0 && c.sendWindow > maxWindow-n:
		return violation{http2.ErrCodeFlowControl, "the window of the connection overflows"}
	case id == 0:
		c.sendWindow += n
	case st == nil:
	case st.sendWindow > maxWindow-n:
		c.reset(id, http2.ErrCodeFlowControl)
	default:
		st.sendWindow += n
		st.schedule()
	}
	c.pump()
	return nil
}

// readData reads the payload of a DATA frame, and passes it on piece by piece, as it arrives.
func (c *Conn) readData(header http2.FrameHeader) error {
	if header.StreamID == 0 {
		return violation{http2.ErrCodeProtocol, "a DATA frame needs a stream id"}
	}
	size := int(header.Length)
	overhead := 0
	if header.Flags.Has(http2.FlagDataPadded) {
		if size == 0 {
			return violation{http2.ErrCodeFrameSize, "the length of the padding is missing"}
		}
		padding, err := c.in.next(1)
		if err != nil {
			return err
		}
		overhead = 1 + int(padding[0])
		if overhead > size {
			return violation{http2.ErrCodeProtocol, "the padding is longer than its frame"}
		}
	}
	left := size - overhead
	charge := size
	for {
		var piece []byte
		var err error
		if left > 0 {
			piece, err = c.in.next(left)
			if err != nil {
				return err
			}
		}
		left -= len(piece)
		if err := c.deliver(header, charge, piece, left); err != nil {
			return err
		}
		if left == 0 {
			break
		}
		charge = 0
	}
	if overhead > 1 {
		return c.in.discard(overhead - 1)
	}
	return nil
}

// deliver adds a piece of a DATA frame to its call. charge is the frame's length for the first piece, and otherwise 0.
// left is how many bytes of data follow in the frame.
func (c *Conn) deliver(header http2.FrameHeader, charge int, piece []byte, left int) error {
	err := c.lockForFrame()
	defer c.mu.Unlock()
	if err != nil {
		return err
	}
	// The windows of the calls bound the memory. The connection's window is renewed at once, so that a call whose
	// handler does not read holds up no other.
	c.uncredited += charge
	if c.uncredited >= c.cfg.ConnWindow/4 {
		c.putNumber(http2.FrameWindowUpdate, 0, uint32(c.uncredited))
		c.uncredited = 0
	}
	switch st := c.streams[header.StreamID]; {
	case st == nil: // the call has ended, and the client does not know it yet
	case st.isHalfClosed:
		c.reset(st.id, http2.ErrCodeStreamClosed)
	case charge > st.recvWindow:
		// A client that ignores its window could fill the call's buffer faster than the handler empties it.
		c.reset(st.id, http2.ErrCodeFlowControl)
	default:
		st.recvWindow -= charge
		st.arriving = left
		// END_STREAM counts only with the frame's last piece, or the handler would take its message for truncated.
		st.isHalfClosed = left == 0 && header.Flags.Has(http2.FlagDataEndStream)
		st.store(piece)
	}
	return nil
}

// reset ends a stream without a status. mu is held.
func (c *Conn) reset(id uint32, code http2.ErrCode) {
	c.putNumber(http2.FrameRSTStream, id, uint32(code))
	if st := c.streams[id]; st != nil {
		st.remove()
	}
}
