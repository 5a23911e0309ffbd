package kafka

import (
	"bytes"
	"errors"
	"io"
	"os"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/limits/membudget"
)

const (
	// inboxDelay is how long a connection's reader may pause before the inbox reads in its place.
	inboxDelay = 10 * time.Millisecond
	// inboxMaxBytes bounds what an inbox keeps.
	inboxMaxBytes = 1 << 20
	// inboxPieceBytes is the memory of a piece without its data.
	inboxPieceBytes = 64
	// inboxCatchUp is how long reads must have waited for the client until its backlog counts as read. Reading what two
	// sockets can buffer takes less.
	inboxCatchUp = 50 * time.Millisecond
	// socketsBytes is more than the sockets of a client and the proxy buffer while the proxy reads slowly.
	socketsBytes = 12 << 20
)

// inbox reads a client's bytes, and knows when they have arrived, and whether the client has left.
//
// A socket tells neither while it has unread bytes. So whenever the connection's reader pauses, as for a rate or for an
// earlier request, the inbox reads on. Once it is full, it cannot see when further bytes come. It then takes the next
// socketsBytes to have come at that moment, until it has caught up with the client. The client cannot have sent later ones
// yet. So the inbox may overstate a wait, but by no more than the time for those bytes, however long the backlog lasts.
type inbox struct {
	source io.Reader
	onEnd  func()      // called when the client has left
	timer  *time.Timer // runs readAhead

	mu        sync.Mutex // guards the fields below
	readEnded sync.Cond
	isReading bool // a goroutine reads source
	isAwaited bool // Read waits for readAhead, and reads by itself afterwards
	isStopped bool // nothing more is read ahead
	isEnded   bool // source has failed or ended

	pieces  []inboxPiece // read ahead, oldest first
	size    int          // their memory
	limit   int
	memory  membudget.Reservation // for the size beyond membudget.SmallBytes
	arrived time.Time             // of the bytes that Read has returned last

	position int64         // how many bytes it has read from source
	stalls   []inboxStall  // oldest first; empty: it has caught up
	starved  time.Duration // how long reads have waited since it last lacked space
}

// inboxStall is a moment at which the inbox lacked space.
type inboxStall struct {
	position int64
	at       time.Time
}

type inboxPiece struct {
	data    []byte
	arrived time.Time
}

func (b *inbox) open(source io.Reader, onEnd func()) {
	b.source = source
	b.onEnd = onEnd
	b.readEnded.L = &b.mu
	b.limit = membudget.SmallBytes
	b.timer = time.AfterFunc(time.Hour, b.readAhead)
	b.timer.Stop()
}

// grow lets the inbox of an identified client use spare memory.
func (b *inbox) grow(account *membudget.Account) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.memory = account.Reserve(membudget.Windows)
	b.limit = inboxMaxBytes
}

// Read returns bytes that have arrived together. One goroutine calls it.
func (b *inbox) Read(p []byte) (n int, err error) {
	b.timer.Stop()
	defer b.watch()
	b.mu.Lock()
	defer b.mu.Unlock()
	for len(b.pieces) == 0 && b.isReading {
		b.isAwaited = true
		b.readEnded.Wait()
	}
	b.isAwaited = false
	if len(b.pieces) > 0 {
		return b.takePiece(p), nil
	}
	n, b.arrived, err = b.readSource(p)
	return n, err
}

// watch makes the inbox read ahead, unless Read is called soon.
func (b *inbox) watch() { b.timer.Reset(inboxDelay) }

// takePiece moves bytes of the oldest piece to p. mu is held.
func (b *inbox) takePiece(p []byte) int {
	first := &b.pieces[0]
	n := copy(p, first.data)
	first.data = first.data[n:]
	b.arrived = first.arrived
	b.size -= n
	if len(first.data) == 0 {
		*first = inboxPiece{}
		b.pieces = b.pieces[1:]
		b.size -= inboxPieceBytes
	}
	b.memory.Set(min(b.memory.Size(), b.neededBytes()))
	return n
}

func (b *inbox) neededBytes() int { return max(b.size-membudget.SmallBytes, 0) }

// readSource reads once. mu is held, except during the read.
func (b *inbox) readSource(p []byte) (n int, arrived time.Time, err error) {
	b.isReading = true
	b.mu.Unlock()
	began := time.Now()
	n, err = b.source.Read(p)
	now := time.Now()
	b.mu.Lock()
	b.isReading = false
	b.readEnded.Broadcast()

	// A deadline is how the proxy itself interrupts a read.
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		b.isEnded = true
		b.onEnd()
	}
	b.starved += now.Sub(began)
	if b.starved >= inboxCatchUp {
		b.stalls = nil
	}
	for len(b.stalls) > 1 && b.position-b.stalls[1].position >= socketsBytes {
		b.stalls = b.stalls[1:]
	}
	b.position += int64(n)
	if len(b.stalls) == 0 {
		return n, now, err
	}
	return n, b.stalls[0].at, err
}

// readAhead reads until the inbox is full, or Read has caught up with it. It drops an error, which the source repeats for Read.
func (b *inbox) readAhead() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isReading || b.isEnded {
		return
	}
	buf := make([]byte, membudget.SmallBytes)
	for !b.isStopped {
		if b.size >= b.limit || !b.memory.TrySpare(b.neededBytes()) {
			b.noteFull()
			return
		}
		n, arrived, err := b.readSource(buf)
		if n > 0 {
			b.pieces = append(b.pieces, inboxPiece{bytes.Clone(buf[:n]), arrived})
			b.size += n + inboxPieceBytes
		}
		if err != nil || b.isAwaited {
			return
		}
	}
}

func (b *inbox) noteFull() {
	b.starved = 0
	// The distance keeps the list short.
	if len(b.stalls) == 0 || b.position-b.stalls[len(b.stalls)-1].position >= inboxMaxBytes/2 {
		b.stalls = append(b.stalls, inboxStall{b.position, time.Now()})
	}
}

// lastArrival returns the earliest time at which the result of the last Read may have arrived.
func (b *inbox) lastArrival() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.arrived
}

// hasEnded reports whether the client has closed the connection. Requests of it may still be unread.
func (b *inbox) hasEnded() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.isEnded
}

// mayHaveEnded is also true while a backlog hides the end.
func (b *inbox) mayHaveEnded() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.isEnded || len(b.stalls) > 0
}

func (b *inbox) hasMemory() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.memory.Size() > 0
}

// close waits until the source is no longer read, and frees the memory. The source must be closed.
func (b *inbox) close() {
	b.timer.Stop()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isStopped = true
	for b.isReading {
		b.readEnded.Wait()
	}
	b.memory.Release()
}
