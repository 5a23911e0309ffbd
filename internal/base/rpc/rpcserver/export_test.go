package rpcserver

// Limits that tests compare with.
const (
	MaxUnsentBytes   = maxUnsentBytes
	MaxOutBytes      = maxOutBytes
	MaxLargeOutBytes = maxLargeOutBytes
	WarningTimeout   = warningTimeout
	ShortLinger      = shortLinger
	LongLinger       = longLinger
)

// Usage is what a connection holds.
type Usage struct {
	Streams, Handlers int
	Out               int // the bytes that the writer has not taken
	Received, Unsent  int // the most of any call: the memory of its requests, and the bytes of its responses
}

// Usage returns what c holds.
func (c *Conn) Usage() Usage {
	c.mu.Lock()
	defer c.mu.Unlock()
	u := Usage{Streams: len(c.streams), Handlers: c.handlers, Out: c.out.len()}
	for _, st := range c.streams {
		if st.received.buf != nil {
			u.Received = max(u.Received, cap(*st.received.buf))
		}
		u.Unsent = max(u.Unsent, st.unsent.size)
	}
	return u
}
