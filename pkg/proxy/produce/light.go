package produce

import (
	"slices"
	"time"
)

// A client is light if its recent peak of held bytes is at most 1/lightPart of the heaviest client's, and the
// heaviest held at least heavyBytes. "Recent" means within the last one to two periods of peakFor.
//
// After a record of a light client arrives, batches are limited to unevenBytes for the duration unevenFor, unless a
// single record is larger. The limit ends early if that client becomes heavy itself, since every new stream starts out
// light.
const (
	lightPart   = 8
	heavyBytes  = 32 << 10
	unevenBytes = 64 << 10
	unevenFor   = time.Second
	peakFor     = 100 * time.Millisecond
	maxSpared   = 64 // bounds appender.spared
)

// peak tracks the greatest value seen in the current period and the previous one. A period lasts peakFor.
type peak struct {
	period      int64
	now, before int64
}

func (p *peak) see(v, at int64) {
	p.move(at)
	p.now = max(p.now, v)
}

func (p *peak) lately(at int64) int64 {
	p.move(at)
	return max(p.now, p.before)
}

func (p *peak) move(at int64) {
	switch period := at / int64(peakFor); {
	case period <= p.period:
	case period == p.period+1:
		*p = peak{period: period, before: p.now}
	default:
		*p = peak{period: period}
	}
}

// weigh notes the bytes that c holds after a new record, and lets c go ahead of heavier clients if it is light.
// mu is held.
func (a *appender) weigh(c *client, now int64) {
	c.most.see(c.held.bytes, now)
	a.heaviest.see(c.held.bytes, now)
	if !a.isLight(c, now) {
		if c.sparedUntil != 0 && c.held.bytes >= heavyBytes {
			a.stopSparing(slices.Index(a.spared, c))
		}
		return
	}
	a.spare(c, now)
	if !c.listed {
		c.listed = true
		a.lights = append(a.lights, c)
	}
}

// spare keeps batches small for the light client c. mu is held.
func (a *appender) spare(c *client, now int64) {
	if c.sparedUntil == 0 {
		if len(a.spared) == maxSpared {
			a.stopSparing(0)
		}
		a.spared = append(a.spared, c)
	}
	c.sparedUntil = now + int64(unevenFor)
}

// stopSparing removes the client at index i from a.spared. mu is held.
func (a *appender) stopSparing(i int) {
	a.spared[i].sparedUntil = 0
	a.spared = slices.Delete(a.spared, i, i+1)
}

// isLight returns whether c holds so much less than the heaviest client that it would wait for that client's
// records, and not for its own. It uses the greater of c's recent peak and its current bytes. mu is held.
func (a *appender) isLight(c *client, now int64) bool {
	most := a.heaviest.lately(now)
	return most >= heavyBytes && max(c.most.lately(now), c.held.bytes)*lightPart <= most
}

// isUneven returns whether both light and heavy clients have sent records recently. The batches in flight are then kept
// small, since the next record of a light client waits for them. Otherwise batches may be large, which costs less:
// clients with similar loads wait for each other whatever the size of a batch. mu is held.
func (a *appender) isUneven(now int64) bool {
	for len(a.spared) > 0 && a.spared[0].sparedUntil <= now {
		a.stopSparing(0)
	}
	return len(a.spared) > 0
}

// nextLight returns the first of the light clients with a waiting record, or nil. mu is held.
func (a *appender) nextLight(now int64) *client {
	for len(a.lights) > 0 {
		c := a.lights[0]
		if c.waiting.n > 0 && !c.over && a.isLight(c, now) {
			return c
		}
		c.listed = false
		a.lights[0] = nil
		a.lights = a.lights[1:]
	}
	a.lights = nil
	return nil
}

// forgetLights forgets which clients are light. No record waits. mu is held.
func (a *appender) forgetLights() {
	for _, c := range a.lights {
		c.listed = false
	}
	for _, c := range a.spared {
		c.sparedUntil = 0
	}
	a.lights, a.spared = nil, nil
}
