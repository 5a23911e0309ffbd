package rpcserver

import (
	"cmp"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"time"

	"golang.org/x/net/http2"
)

const (
	// maxEarlyPings is how many pings may come sooner than MinPingInterval after the one before.
	maxEarlyPings = 2
	// warningTimeout limits the wait for a client to confirm that it has seen the first GOAWAY of a drain.
	warningTimeout = 5 * time.Second
	// A client has some time to close an ended connection first. If the server closed it while the client sends, the
	// kernel would reset it, and drop the responses that a slow link has not carried yet. The short time applies after a
	// broken rule, and when the server stops.
	shortLinger, longLinger = time.Second, time.Minute
)

// warningPing follows the first GOAWAY of a drain. Its response comes after all calls that the client has begun before.
var warningPing = [8]byte{'d', 'r', 'a', 'i', 'n'}

// after calls f after d, unless the connection has ended by then. mu is held.
func (c *Conn) after(d time.Duration, f func()) *time.Timer {
	t := time.AfterFunc(d, f)
	c.timers = append(c.timers, t)
	// abandon has stopped the other timers already. This one would keep the connection in memory.
	if c.phase == phaseClosed {
		t.Stop()
	}
	return t
}

// startTimers starts the timers for pings and for the connection's age.
func (c *Conn) startTimers() {
	c.mu.Lock()
	defer c.mu.Unlock()
	interval, _ := c.pingLimits()
	c.keepalive.timer = c.after(interval, c.checkAlive)
	if age := c.cfg.MaxAge; age > 0 {
		c.after(age-age/10+rand.N(age/5+1), func() {
			c.Drain("the connection has reached its maximum age")
			c.mu.Lock()
			defer c.mu.Unlock()
			c.after(c.cfg.AgeGrace, c.Close)
		})
	}
}

// keepalive is the state of the server's pings. Its times are as input.now counts.
type keepalive struct {
	timer    *time.Timer
	pingedAt time.Duration
	wroteAt  time.Duration // when the socket last took more than a ping
	watches  int
}

// isPatient returns whether c.patience applies now. mu is held.
func (c *Conn) isPatient() bool { return c.patience != nil && c.keepalive.watches == 0 }

// pingLimits returns after what silence a client gets a ping, and how long it then has. mu is held.
func (c *Conn) pingLimits() (interval, timeout time.Duration) {
	if c.isPatient() {
		return c.patience.PingInterval, cmp.Or(c.patience.Timeout, math.MaxInt64)
	}
	return c.cfg.PingTime, c.cfg.PingTimeout
}

// AddWatches implements netlimit.Watcher.
func (c *Conn) AddWatches(n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := &c.keepalive
	if k.watches == 0 && c.phase < phaseLingering {
		k.pingedAt = 0 // an earlier ping had more time
		k.timer.Reset(0)
	}
	k.watches += n
}

// checkAlive pings a silent client, and closes its connection if it stays silent.
func (c *Conn) checkAlive() {
	c.mu.Lock()
	k := &c.keepalive
	isPatient := c.isPatient()
	interval, timeout := c.pingLimits()
	now := c.in.now()
	lastSign := time.Duration(c.in.lastRead.Load())
	if isPatient {
		lastSign = max(lastSign, k.wroteAt) // a ping can wait for hours behind the records of a slow reader
	}
	isDead := lastSign < k.pingedAt && now-k.pingedAt >= timeout
	switch {
	case isDead || c.phase >= phaseLingering:
	case lastSign < k.pingedAt:
		k.timer.Reset(min(interval, timeout-(now-k.pingedAt)))
	case now < lastSign+interval:
		k.timer.Reset(lastSign + interval - now)
	default:
		k.pingedAt = now
		c.putPing(0, [8]byte{})
		k.timer.Reset(min(interval, timeout))
	}
	c.mu.Unlock()
	// Close takes mu, so this comes after the unlock.
	if isDead {
		if c.patience != nil {
			c.patience.OnCut(now-lastSign, !isPatient)
		}
		c.Close()
	}
}

// handlePing handles a ping, or the response to one. mu is held.
func (c *Conn) handlePing(f *http2.PingFrame) error {
	if f.IsAck() {
		if f.Data == warningPing {
			c.nameLastStream()
		}
		return nil
	}
	c.putPing(http2.FlagPingAck, f.Data)
	if c.patience != nil && c.patience.AcceptsPings {
		return nil
	}
	now := c.in.now()
	if c.earlyPings < 0 || now-c.lastPing < c.cfg.MinPingInterval {
		c.earlyPings++
	}
	c.lastPing = now
	if c.earlyPings > maxEarlyPings {
		return violation{http2.ErrCodeEnhanceYourCalm, "too_many_pings"} // gRPC's clients know this text, and ping less often
	}
	return nil
}

// Drain asks the client to make its next calls on another connection, for the reason why. Calls that it has already
// sent run to their end, and then the connection is closed. Drain does not wait.
func (c *Conn) Drain(why string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.phase != phaseOpen {
		return
	}
	c.phase = phaseWarned
	// The first GOAWAY excludes no call: the client may have sent some that have not arrived yet.
	c.putGoAway(maxStreamID, http2.ErrCodeNo, why)
	c.putPing(0, warningPing)
	c.after(warningTimeout, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.nameLastStream()
	})
}

// nameLastStream tells a warned client which of its calls is the last. mu is held.
func (c *Conn) nameLastStream() {
	if c.phase == phaseWarned {
		c.phase = phaseDraining
		c.putGoAway(c.lastStream, http2.ErrCodeNo, "")
	}
}

// lingerIfDrained schedules the end of a draining connection that has no call and nothing to write. mu is held.
func (c *Conn) lingerIfDrained() {
	if c.phase == phaseDraining && len(c.streams) == 0 && !c.isWriting {
		c.phase = phaseLingering
		c.after(c.linger, c.Close)
	}
}

// drainForStop drains the connection, and gives its client only a short time to close it.
func (c *Conn) drainForStop() {
	c.Drain("the server is shutting down")
	c.mu.Lock()
	defer c.mu.Unlock()
	c.linger = shortLinger
	if c.phase == phaseLingering {
		c.after(c.linger, c.Close)
	}
}

// hangUp tells the client which rule it has broken, if that is what has ended the reader with err. It then waits until
// the client closes the connection, for at most shortLinger.
func (c *Conn) hangUp(err error) {
	v, ok := errors.AsType[violation](err)
	if code, isCode := errors.AsType[http2.ConnectionError](err); isCode {
		v.code = http2.ErrCode(code)
	} else if errors.Is(err, http2.ErrFrameTooLarge) {
		v.code = http2.ErrCodeFrameSize
	} else if !ok {
		return
	}
	c.mu.Lock()
	c.putGoAway(c.lastStream, v.code, v.why)
	c.abandon(phaseLingering)
	c.after(shortLinger, c.Close)
	c.mu.Unlock()
	_, _ = io.Copy(io.Discard, &c.in) // any error ends the wait
}
