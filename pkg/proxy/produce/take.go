package produce

import "github.com/logd-io/logd/pkg/record"

// The first two batches in flight (ahead) may have any size, and each further one must be full. If the recent
// peak of records is at least crowded, the second one waits for more records (isGathering).
const (
	ahead   = 2
	crowded = 8
)

// maxBatchRecords bounds the records of a batch, however small they are: a node adds a
// timestamp to each, and the batch must stay below its limit with them.
const maxBatchRecords = 16384

// admission says whose records may go into a new batch.
type admission int

const (
	admitNone  admission = iota // no batch may be made
	admitLight                  // those of light clients
	admitAll
)

// admits returns whose records may go into a new batch now. Two batches in flight keep the leader busy: it
// writes one while the other is on its way. More batches would each be smaller, and cost both sides just as
// much. So a third batch must be full, or have a record that travels alone. Beside heavy clients it is
// reserved for light ones, so that these do not wait for the records of others. mu is held.
func (a *appender) admits() admission {
	switch n := len(a.inflight); {
	case a.paused || n >= record.Window || a.queue.n == 0:
		return admitNone
	case n < ahead && !a.isGathering():
		return admitAll
	}
	now, solo := a.svc.now(), a.isSolo(a.queue.first().waiting.head)
	if a.isUneven(now) {
		switch {
		case a.nextLight(now) != nil:
			return admitLight
		case solo && len(a.inflight) < record.Window-1:
			return admitAll
		}
		return admitNone
	}
	if solo || a.hasPartsWaiting() || a.queue.bytes >= a.svc.cfg.BatchBytes {
		return admitAll
	}
	return admitNone
}

// isSolo returns whether o travels in a batch of its own.
func (a *appender) isSolo(o *op) bool { return o.alone || o.keyed && a.kind != inParts }

// hasPartsWaiting returns whether the next batch is likely to be full by the number of its parts,
// as the last one was. mu is held.
func (a *appender) hasPartsWaiting() bool { return a.cramped && a.queue.n >= record.MaxParts }

// isGathering returns whether the next batch should wait for more records. Many clients that each wait for an
// answer come back at about the same time. A batch for the first of them alone would cost both sides as much as
// a batch for half of them. So the next batch waits for half of them while batches are in flight, and
// otherwise it may linger. mu is held.
func (a *appender) isGathering() bool {
	if len(a.inflight) == 0 {
		return a.queue.n < a.linger.want
	}
	crowd := a.crowd.lately(a.svc.now())
	return crowd >= crowded && int64(a.queue.n)*2 < crowd
}

// recordsInFlight returns the number of records in batches without an outcome. A ProduceBatch
// counts as one. mu is held.
func (a *appender) recordsInFlight() (n int) {
	for _, b := range a.inflight {
		n += len(b.ops)
	}
	return n
}

// take makes the next batch of the waiting records that admitted allows, or returns nil if
// there are none. Up to half of it is for light clients. The rest is for all clients in fair
// order, so that many light ones cannot keep the heavy ones out. mu is held.
func (a *appender) take(admitted admission, res *results) *batch {
	now, limit := a.svc.now(), a.svc.cfg.BatchBytes
	if a.isUneven(now) {
		limit = min(limit, unevenBytes)
	}
	b := &batch{first: a.seq, sentAt: now}
	a.cramped = false
	room := limit / 2
	if admitted == admitLight {
		room = limit
	}
	for c := a.nextLight(now); c != nil && a.put(b, c, room, limit); c = a.nextLight(now) {
		a.lights = append(a.lights[1:], c) // one record each, in turn
	}
	for c := a.queue.first(); admitted == admitAll && c != nil; c = a.queue.first() {
		if c.over {
			a.drop(c, res)
			continue
		}
		if !a.put(b, c, limit, limit) {
			break
		}
	}
	if len(b.ops) == 0 {
		return nil
	}
	a.linger.end()
	a.seq += uint64(b.count)
	a.inflight = append(a.inflight, b)
	return b
}

// put moves the oldest op of c to b, and returns false if it does not fit into the first room
// bytes of b. An op that travels alone fits only into an empty batch. Since batches are scarce,
// its client is charged for a full one. Parts are scarce too, so a new one costs at least its share
// of a full batch. mu is held.
func (a *appender) put(b *batch, c *client, room, full int) bool {
	o := c.waiting.head
	n, count := o.bytes(), o.count()
	cost, solo := n, a.isSolo(o)
	if solo {
		cost = max(n, full)
	}
	switch {
	case b.ops == nil:
		b.ops = make([]*op, 0, min(a.queue.n, 1024))
	case solo || a.isSolo(b.ops[0]) || b.bytes+n > room || b.count+count > maxBatchRecords:
		return false
	}
	if a.kind == inParts {
		before := len(b.parts)
		if room < full && before >= record.MaxParts/2 {
			return false // light clients get half of the parts, as of the bytes
		}
		if !b.assign(o, a.canShare(o)) {
			a.cramped = true
			return false
		}
		cost = max(cost, (len(b.parts)-before)*full/record.MaxParts)
	}
	a.queue.serve(c, cost)
	o.state = opInFlight
	b.ops = append(b.ops, o)
	b.bytes += n
	b.count += count
	return true
}
