package produce

import (
	"slices"
	"time"
)

// A client is light if its recent peak of held bytes is at most 1/lightRatio of the heaviest client's, and the
// heaviest held at least heavyBytes. "Recent" means within the last one to two periods of peakPeriod.
//
// After a record of a light client arrives, batches are limited to mixedBatchBytes for the duration protectionTime,
// unless a single record is larger. The limit ends early if that client becomes heavy itself, since every new stream
// starts out light.
const (
	lightRatio      = 8
	heavyBytes      = 32 << 10
	mixedBatchBytes = 64 << 10
	protectionTime  = time.Second
	peakPeriod      = 100 * time.Millisecond
	maxProtected    = 64 // bounds appender.protected
)

// peak tracks the greatest value seen in the current period and the previous one. A period lasts peakPeriod.
type peak struct {
	period            int64
	current, previous int64
}

func (p *peak) observe(v, at int64) {
	p.advance(at)
	p.current = max(p.current, v)
}

func (p *peak) recent(at int64) int64 {
	p.advance(at)
	return max(p.current, p.previous)
}

func (p *peak) advance(at int64) {
	switch period := at / int64(peakPeriod); {
	case period <= p.period:
	case period == p.period+1:
		*p = peak{period: period, previous: p.current}
	default:
		*p = peak{period: period}
	}
}

// classifyClient notes the bytes that c holds after a new record, and lets c go ahead of heavier clients if it is
// light. mu is held.
func (a *appender) classifyClient(c *client, now int64) {
	c.peakBytes.observe(c.held.bytes, now)
	a.peakClientBytes.observe(c.held.bytes, now)
	if !a.isLight(c, now) {
		if c.protectedUntil != 0 && c.held.bytes >= heavyBytes {
			a.unprotect(slices.Index(a.protected, c))
		}
		return
	}
	a.protect(c, now)
	if !c.listedAsLight {
		c.listedAsLight = true
		a.lightClients = append(a.lightClients, c)
	}
}

// protect keeps batches small for the light client c. mu is held.
func (a *appender) protect(c *client, now int64) {
	if c.protectedUntil == 0 {
		if len(a.protected) == maxProtected {
			a.unprotect(0)
		}
		a.protected = append(a.protected, c)
	}
	c.protectedUntil = now + int64(protectionTime)
}

// unprotect removes the client at index i from a.protected. mu is held.
func (a *appender) unprotect(i int) {
	a.protected[i].protectedUntil = 0
	a.protected = slices.Delete(a.protected, i, i+1)
}

// isLight returns whether c holds so much less than the heaviest client that it would wait for that client's
// records, and not for its own. It uses the greater of c's recent peak and its current bytes. mu is held.
func (a *appender) isLight(c *client, now int64) bool {
	heaviest := a.peakClientBytes.recent(now)
	return heaviest >= heavyBytes && max(c.peakBytes.recent(now), c.held.bytes)*lightRatio <= heaviest
}

// hasMixedLoad returns whether both light and heavy clients have sent records recently. The batches in flight are then
// kept small, since the next record of a light client waits for them. Otherwise batches may be large, which costs less:
// clients with similar loads wait for each other whatever the size of a batch. mu is held.
func (a *appender) hasMixedLoad(now int64) bool {
	for len(a.protected) > 0 && a.protected[0].protectedUntil <= now {
		a.unprotect(0)
	}
	return len(a.protected) > 0
}

// nextLight returns the first of the light clients with a waiting record, or nil. mu is held.
func (a *appender) nextLight(now int64) *client {
	for len(a.lightClients) > 0 {
		c := a.lightClients[0]
		if c.waiting.n > 0 && !c.closed && a.isLight(c, now) {
			return c
		}
		c.listedAsLight = false
		a.lightClients[0] = nil
		a.lightClients = a.lightClients[1:]
	}
	a.lightClients = nil
	return nil
}

// forgetLightClients forgets which clients are light. No record waits. mu is held.
func (a *appender) forgetLightClients() {
	for _, c := range a.lightClients {
		c.listedAsLight = false
	}
	for _, c := range a.protected {
		c.protectedUntil = 0
	}
	a.lightClients = nil
	a.protected = nil
}
