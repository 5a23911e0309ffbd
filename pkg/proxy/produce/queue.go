package produce

// fairQueue has the waiting ops of an appender: each client's in their order, and the client
// that has been served least is next. That is start-time fair queueing (Goyal, Vin and Cheng,
// SIGCOMM 1996) with equal weights. A client's start grows by the bytes it is served. A client
// that had no waiting op starts at the present. So it goes before clients that have been served
// since, and cannot save up time in which it sent nothing.
//
// The appender's mu guards all of it.
type fairQueue struct {
	n      int       // ops
	bytes  int       // of their records, as they stand in a batch
	line   []*client // a heap: the clients with a waiting op, the least start first
	now    uint64    // virtual time: the start of the client served last
	latest uint64    // the greatest start there has been; no start in line is greater, nor is now
}

// chargeStep is the number of bytes by which a start moves at least, so that not every small
// record costs a step through the heap.
const chargeStep = 1 << 10

// first returns the client whose turn it is, or nil if no op waits.
func (q *fairQueue) first() *client {
	if len(q.line) == 0 {
		return nil
	}
	return q.line[0]
}

// serve removes and returns the oldest op of c, and charges c for cost bytes. It is the turn of
// c, or c goes ahead of others.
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

// pushFront puts back the last op that was served and not put back, and returns what its client
// was charged. The present moves back to when the op was served, or the client would lose its
// turn.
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
	// A client from another appender may have any start, so clamp it between now and latest.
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

// opQueue is a linked list of waiting ops, oldest first, from which an op in the middle can be
// removed at once.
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
