package consume

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/wire/largerecord"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

const (
	// readBytes is the memory of a unary read: the largest batch, in frames and in one piece.
	readBytes = 2 << 20
	// fetchBytes is the memory of a fetch that takes large messages: one more may wait in gRPC's window.
	fetchBytes = readBytes + 1<<20
	// largeCopies is how often a record above 1 MiB is in memory, besides fetchBytes: first in frames and in one piece,
	// then in one piece and in its chunk.
	largeCopies = 2
	// idleFeedBytes is the memory of a feed's goroutines and its gRPC stream.
	idleFeedBytes = 32 << 10

	// turnTime is how long a fetch keeps its reservation while others wait for one.
	turnTime = 100 * time.Millisecond
	// pauseAfter is how long a fetch keeps its stream open for readers that are busy. The node holds memory for it too.
	pauseAfter = 5 * time.Second
)

// Reasons for a fetch to close its stream, and to open another with a different reservation.
var (
	errIdle      = errors.New("no records come, so the fetch needs no reservation")
	errNeedsTurn = errors.New("the fetch waits for its turn at the memory")
	errPaused    = errors.New("all readers are busy")
)

// fetchMemory is the reservation for the open stream of a fetch.
type fetchMemory struct {
	memory    membudget.Reservation
	turnStart time.Time // when a stream was last opened with a reservation
}

// sizeLimit returns the limit for the messages of the next stream, and may set the heartbeat of its request. Without a
// reservation, a fetch follows small records as they are appended.
func (p *fetchMemory) sizeLimit(account *membudget.Account, req *nodev1.FetchRequest) grpc.CallOption {
	if !p.isReserved() {
		if !p.memory.TrySpare(fetchBytes) {
			return relay.SmallOnly
		}
	}
	p.turnStart = time.Now()
	// A fetch gives way only after a message. With the pacer's interval, an idle one could block others for 30 s.
	if p.holdsScarceMemory(account) {
		req.HeartbeatMs = uint32(heartbeat.Milliseconds())
	}
	if large := (p.memory.Size() - fetchBytes) / largeCopies; large > 0 {
		return largerecord.Allow(large)
	}
	return relay.AnySize
}

func (p *fetchMemory) isReserved() bool { return p.memory.Size() > 0 }

// holdsScarceMemory reports whether the fetch has a reservation that others may soon need.
func (p *fetchMemory) holdsScarceMemory(account *membudget.Account) bool {
	return p.isReserved() && !account.HasSpare(membudget.Streams)
}

// checkTurn returns an error if the fetch should release its reservation after a message.
func (p *fetchMemory) checkTurn(account *membudget.Account, isHeartbeat bool) error {
	switch {
	case !p.isReserved() || time.Since(p.turnStart) < turnTime:
	case isHeartbeat && (p.memory.Size() > fetchBytes || !account.HasSpare(membudget.Streams)):
		return errIdle
	case account.IsShort(membudget.Streams):
		return errNeedsTurn
	}
	return nil
}

// mustPause reports whether a fetch that has waited so long for its readers must close its stream.
func (p *fetchMemory) mustPause(account *membudget.Account, waited time.Duration) bool {
	mustYield := waited >= turnTime && (!p.isReserved() || account.IsShort(membudget.Streams))
	return waited >= pauseAfter || mustYield
}

// releaseAfter ends the reservation of a stream that has ended with the reason why. If that reason was about memory, it
// returns true, and how much the next stream must wait for.
func (p *fetchMemory) releaseAfter(why error) (needed int, isAboutMemory bool) {
	wasReserved := p.isReserved()
	p.memory.Release()
	switch {
	case errors.Is(why, errIdle), errors.Is(why, errPaused):
		return 0, true
	case largerecord.Needed(why) > 0:
		return fetchBytes + largeCopies*largerecord.Needed(why), true
	case errors.Is(why, errNeedsTurn), !wasReserved && relay.IsTooLarge(why):
		return fetchBytes, true
	}
	return 0, false
}

// awaitReaders waits until a reader wants another chunk. The node fills the stream's window meanwhile, so it returns
// errPaused if that takes long, or if the fetch has no memory for it.
func (p *fetch) awaitReaders(ctx context.Context) error {
	for began := time.Now(); !p.isWanted(); {
		if p.mustPause(p.account, time.Since(began)) {
			return errPaused
		}
		if !p.hasAlarm.Swap(true) { // one timer serves many chunks
			time.AfterFunc(turnTime, func() {
				p.hasAlarm.Store(false)
				wait.Wake(p.wake)
			})
		}
		if err := wait.For(ctx, p.wake); err != nil {
			return err
		}
	}
	return nil
}

// reserveAfter prepares the reservation for the next stream, after the last one has ended with the reason why. It
// returns whether that reason was about memory. It blocks until the fetch may go on, or ctx ends.
func (p *fetch) reserveAfter(ctx context.Context, why error) bool {
	needed, isAboutMemory := p.releaseAfter(why)
	if errors.Is(why, errPaused) {
		p.dropRing()
		for !p.isWanted() {
			if wait.For(ctx, p.wake) != nil {
				break
			}
		}
	}
	if needed > 0 {
		p.reserve(ctx, needed)
	}
	return isAboutMemory
}

// reserve blocks until the fetch has size bytes, or ctx ends.
func (p *fetch) reserve(ctx context.Context, size int) {
	if !p.memory.Try(size) {
		p.dropRing()                 // or the rings of waiting fetches could hold the memory that they wait for
		_ = p.memory.Wait(ctx, size) // the next stream reports the end of ctx
	}
}
