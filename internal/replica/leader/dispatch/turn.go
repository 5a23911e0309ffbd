package dispatch

import (
	"cmp"
	"math"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// turnTime is how long a reader keeps its turn while it handles records. The leader cannot tell a slow reader from a dead one.
	turnTime = 30 * time.Second
	// idleTurnTime is how long a reader keeps its turn after a response without records.
	idleTurnTime = 500 * time.Millisecond
	// leavingTurnTime is how long it keeps its turn after it has committed only what precedes its last response. A program does that
	// when it stops, but also if it commits beside its calls.
	leavingTurnTime = 2 * time.Second
)

// turn lets only one of the callers of Next get the records of a whole topic (D8). Its end fences nobody: slow readers then
// repeat records, instead of replacing each other forever. term.mu guards it.
type turn struct {
	reader uint32 // 0: nobody has it
	epoch  uint64
	number uint64 // counts the takings, so that a late call cannot undo a newer one

	// The reader has records to handle since busySince. If that is zero, the turn ends at idleUntil.
	busySince, idleUntil time.Time
	// start is the position at which the reader's last response began. lastToken is a later token of that reader, once it has
	// come with a Commit or an append. The turn ends when the cursor has reached it.
	start     record.Position
	lastToken record.Mark
	leavesAt  time.Time // see leavingTurnTime; zero: it has not committed the start

	changed wait.Signal
}

// obstacle says when a reader that has to wait should look again.
type obstacle struct {
	until time.Time // zero: no time
	left  <-chan struct{}
}

// blocks reports whether the turn keeps a reader from the cursor.
func (tn *turn) blocks(c *catalog.Cursor, reader uint32, patience time.Duration) (obstacle, bool) {
	if tn.reader == 0 || tn.reader == reader || tn.epoch != c.Epoch {
		return obstacle{}, false
	}
	if p := c.PartitionOf(&tn.lastToken); tn.lastToken.Offset > 0 && p != nil && p.Committed() >= tn.lastToken.Offset {
		return obstacle{}, false
	}
	until := tn.idleUntil
	if !tn.busySince.IsZero() {
		until = tn.busySince.Add(patience)
	}
	if !tn.leavesAt.IsZero() && tn.leavesAt.Before(until) {
		until = tn.leavesAt
	}
	return obstacle{until, tn.changed.Next()}, time.Now().Before(until)
}

// heldTurn is a turn while its call reads.
type heldTurn struct {
	t         *term
	turn      *turn
	number    uint64
	wasReader bool // it had the turn before this call
}

// takeTurn gives a caller of Next the turn, or returns nil and what it must wait for.
func (t *term) takeTurn(c *catalog.Cursor, reader uint32, patience time.Duration) (*heldTurn, obstacle) {
	t.mu.Lock()
	defer t.mu.Unlock()
	cur := t.cursors.get(c.Consumer, t.topics)
	if cur.owner != nil {
		return nil, obstacle{left: cur.owner.lost}
	}
	if until := t.ownerReturnsUntil(cur, c.First()); time.Now().Before(until) {
		return nil, obstacle{until: until}
	}
	tn := &cur.turn
	if other, isBlocked := tn.blocks(c, reader, cmp.Or(patience, turnTime)); isBlocked {
		return nil, other
	}
	held := &heldTurn{t: t, turn: tn, number: tn.number + 1, wasReader: tn.reader == reader}
	// Until settle knows the start, no token is a later one.
	*tn = turn{reader: reader, epoch: c.Epoch, number: held.number, busySince: time.Now(), start: math.MaxUint64, changed: tn.changed}
	return held, obstacle{}
}

// settle notes what a call has found after a start. Without records, the call waits until its deadline.
func (h *heldTurn) settle(start record.Position, hasRecords bool, deadline time.Time) {
	h.t.mu.Lock()
	defer h.t.mu.Unlock()
	tn := h.turn
	switch {
	case tn.number != h.number:
		return
	case hasRecords:
		tn.start = start
		tn.busySince = time.Now()
		return
	case !h.wasReader: // only records give the turn
		tn.reader = 0
	}
	tn.busySince = time.Time{}
	tn.idleUntil = time.Now().Add(max(time.Until(deadline), 0) + idleTurnTime)
	tn.changed.Fire()
}

// abandonTurn shortens the turn of a reader whose call has failed while it waited for records.
func (t *term) abandonTurn(name record.Consumer, reader uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if tn := &t.cursors.get(name, t.topics).turn; tn.reader == reader && tn.busySince.IsZero() {
		tn.idleUntil = time.Now().Add(idleTurnTime)
		tn.changed.Fire()
	}
}

// noteFinishing precedes the commit of a valid topic token by a Commit or an append.
func (t *term) noteFinishing(c *catalog.Cursor, token *record.Mark, isOutput bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	cur := t.cursors.byName[c.Consumer]
	if cur == nil || cur.turn.reader != token.Whole.Reader {
		return
	}
	switch tn := &cur.turn; {
	case token.Whole.Position > tn.start || tn.busySince.IsZero():
		tn.lastToken = *token
	case token.Whole.Position == tn.start && !isOutput:
		tn.leavesAt = time.Now().Add(leavingTurnTime)
	default: // the reader has records to handle
		return
	}
	cur.turn.changed.Fire()
}

// addStandby counts a call or a stream as waiting for another reader, until it calls leave.
func (t *term) addStandby(name record.Consumer) (leave func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	cur := t.cursors.get(name, t.topics)
	cur.standbys++
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		cur.standbys--
	}
}
