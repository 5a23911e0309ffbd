package produce

// fairQueue holds the waiting ops of an appender. Each client's ops stay in order, and the client that has been served
// least goes next. That is start-time fair queueing (Goyal, Vin and Cheng, SIGCOMM 1996) with equal weights. A client's
// start tag (client.startTag) grows by the bytes that it is served. A client that had no waiting op starts no earlier
// than the current virtual time. So it goes before clients that have been served since, but earns no credit for the
// time in which it sent nothing.
//
// The appender's mu guards all of it.
type fairQueue struct {
	n           int       // ops
	bytes       int       // size of their records in a batch
	heap        []*client // a min-heap of the clients with a waiting op, ordered by start tag
	virtualTime uint64    // virtual time: the start tag of the client served last
	maxTag      uint64    // the greatest start tag so far; an upper bound for q.virtualTime and for all tags in q.heap
}

// chargeStep is the smallest number of bytes by which a start tag advances, so that not every small record reorders the
// heap.
const chargeStep = 1 << 10

// first returns the client whose turn it is, or nil if no op waits.
func (q *fairQueue) first() *client {
	if len(q.heap) == 0 {
		return nil
	}
	return q.heap[0]
}

// serve removes and returns the oldest op of c, and charges c the given cost in bytes. c is either the next client in
// fair order, or a light client that goes ahead of the others.
func (q *fairQueue) serve(c *client, cost int) *op {
	o := c.waiting.head
	o.cost = cost
	if c == q.heap[0] {
		q.virtualTime = c.startTag
	}
	c.uncharged += cost
	if c.uncharged >= chargeStep {
		c.startTag += uint64(c.uncharged)
		c.uncharged = 0
		q.maxTag = max(q.maxTag, c.startTag)
	}
	q.remove(o)
	if c.waiting.n > 0 {
		q.down(c.heapIndex)
	}
	return o
}

func (q *fairQueue) pushBack(o *op) {
	o.client.waiting.pushBack(o)
	q.noteAdded(o)
}

// pushFront undoes serve: it puts o back at the head of its client's queue, and refunds what the client was charged.
// Ops must be put back in the reverse order of serving. The virtual time moves back to when o was served, since the
// client would otherwise lose its turn.
func (q *fairQueue) pushFront(o *op) {
	c := o.client
	c.uncharged -= o.cost
	if c.uncharged < 0 {
		c.startTag -= min(c.startTag, uint64(-c.uncharged))
		c.uncharged = 0
	}
	o.cost = 0
	q.virtualTime = min(q.virtualTime, c.startTag)
	c.waiting.pushFront(o)
	q.noteAdded(o)
	q.up(c.heapIndex)
}

func (q *fairQueue) noteAdded(o *op) {
	c := o.client
	q.n++
	q.bytes += o.bytes()
	if c.waiting.n > 1 {
		return
	}
	// A client from another appender may have any start tag, so clamp it between q.virtualTime and q.maxTag.
	c.startTag = min(max(c.startTag, q.virtualTime), q.maxTag)
	c.heapIndex = len(q.heap)
	q.heap = append(q.heap, c)
	q.up(c.heapIndex)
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
	last := len(q.heap) - 1
	i := c.heapIndex
	q.swap(i, last)
	q.heap[last] = nil
	q.heap = q.heap[:last]
	switch {
	case last == 0:
		q.virtualTime = q.maxTag // no client waits, so none is owed anything
	case i < last:
		q.down(i)
		q.up(i)
	}
}

func (q *fairQueue) swap(i, j int) {
	q.heap[i], q.heap[j] = q.heap[j], q.heap[i]
	q.heap[i].heapIndex, q.heap[j].heapIndex = i, j
}

func (q *fairQueue) up(i int) {
	for i > 0 {
		parent := (i - 1) / 2
		if q.heap[parent].startTag <= q.heap[i].startTag {
			return
		}
		q.swap(i, parent)
		i = parent
	}
}

func (q *fairQueue) down(i int) {
	for {
		least := i
		for child := 2*i + 1; child <= 2*i+2 && child < len(q.heap); child++ {
			if q.heap[child].startTag < q.heap[least].startTag {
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

// opQueue is a doubly linked list of ops, oldest first. An op is in at most one. Removing any op takes constant time.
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
