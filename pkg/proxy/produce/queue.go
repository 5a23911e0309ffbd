package produce

// fairQueue holds the waiting ops of an appender. Each client's ops stay in order, and the client that has been served
// least goes next. That is start-time fair queueing (Goyal, Vin and Cheng, SIGCOMM 1996) with equal weights. A client's
// start tag (client.start) grows by the bytes that it is served. A client that had no waiting op starts no earlier than
// the current virtual time. So it goes before clients that have been served since, but earns no credit for the time in
// which it sent nothing.
//
// The appender's mu guards all of it.
type fairQueue struct {
	n      int       // ops
	bytes  int       // size of their records in a batch
	line   []*client // a min-heap of the clients with a waiting op, ordered by start tag
	now    uint64    // virtual time: the start tag of the client served last
	latest uint64    // the greatest start tag so far; an upper bound for q.now and for all tags in q.line
}

// chargeStep is the smallest number of bytes by which a start tag advances, so that not every small record reorders the
// heap.
const chargeStep = 1 << 10

// first returns the client whose turn it is, or nil if no op waits.
func (q *fairQueue) first() *client {
	if len(q.line) == 0 {
		return nil
	}
	return q.line[0]
}

// serve removes and returns the oldest op of c, and charges c the given cost in bytes. c is either the next client in
// fair order, or a light client that goes ahead of the others.
func (q *fairQueue) serve(c *client, cost int) *op {
	o := c.waiting.head
	o.cost = cost
	if c == q.line[0] {
		q.now = c.start
	}
	if c.owed += cost; c.owed >= chargeStep {
		c.start += uint64(c.owed)
		c.owed = 0
		q.latest = max(q.latest, c.start)
	}
	q.remove(o)
	if c.waiting.n > 0 {
		q.down(c.slot)
	}
	return o
}

func (q *fairQueue) pushBack(o *op) {
	o.client.waiting.pushBack(o)
	q.added(o)
}

// pushFront undoes serve: it puts o back at the head of its client's queue, and refunds what the client was charged.
// Ops must be put back in the reverse order of serving. The virtual time moves back to when o was served, since the
// client would otherwise lose its turn.
func (q *fairQueue) pushFront(o *op) {
	c := o.client
	if c.owed -= o.cost; c.owed < 0 {
		c.start -= min(c.start, uint64(-c.owed))
		c.owed = 0
	}
	o.cost = 0
	q.now = min(q.now, c.start)
	c.waiting.pushFront(o)
	q.added(o)
	q.up(c.slot)
}

func (q *fairQueue) added(o *op) {
	c := o.client
	q.n++
	q.bytes += o.bytes()
	if c.waiting.n > 1 {
		return
	}
	// A client from another appender may have any start tag, so clamp it between q.now and q.latest.
	c.start = min(max(c.start, q.now), q.latest)
	c.slot = len(q.line)
	q.line = append(q.line, c)
	q.up(c.slot)
}

// remove removes o from wherever it waits.
func (q *fairQueue) remove(o *op) {
	c := o.client
	c.waiting.remove(o)
	q.n--
	q.bytes -= o.bytes()
	if c.waiting.n > 0 {
		return
	}
	last := len(q.line) - 1
	i := c.slot
	q.swap(i, last)
	q.line[last] = nil
	q.line = q.line[:last]
	switch {
	case last == 0:
		q.now = q.latest // no client waits, so none is owed anything
	case i < last:
		q.down(i)
		q.up(i)
	}
}

func (q *fairQueue) swap(i, j int) {
	q.line[i], q.line[j] = q.line[j], q.line[i]
	q.line[i].slot, q.line[j].slot = i, j
}

func (q *fairQueue) up(i int) {
	for i > 0 {
		parent := (i - 1) / 2
		if q.line[parent].start <= q.line[i].start {
			return
		}
		q.swap(i, parent)
		i = parent
	}
}

func (q *fairQueue) down(i int) {
	for {
		least := i
		for child := 2*i + 1; child <= 2*i+2 && child < len(q.line); child++ {
			if q.line[child].start < q.line[least].start {
				least = child
			}
		}
		if least == i {
			return
		}
		q.swap(i, least)
		i = least
	}
}

// opQueue is a doubly linked list of waiting ops, oldest first. Removing any op takes constant time.
type opQueue struct {
	head, tail *op
	n          int
}

func (q *opQueue) pushBack(o *op) {
	o.prev, o.next = q.tail, nil
	if q.tail != nil {
		q.tail.next = o
	} else {
		q.head = o
	}
	q.tail = o
	q.n++
}

func (q *opQueue) pushFront(o *op) {
	o.prev, o.next = nil, q.head
	if q.head != nil {
		q.head.prev = o
	} else {
		q.tail = o
	}
	q.head = o
	q.n++
}

func (q *opQueue) remove(o *op) {
	if o.prev != nil {
		o.prev.next = o.next
	} else {
		q.head = o.next
	}
	if o.next != nil {
		o.next.prev = o.prev
	} else {
		q.tail = o.prev
	}
	o.prev, o.next = nil, nil
	q.n--
}
