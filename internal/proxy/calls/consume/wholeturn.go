package consume

import (
	"context"
	"errors"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// This file says how the fetches of all partitions take turns at the memory. DESIGN.md has the reasons.

const (
	// A turn begins with Config.FetchBytes, and then adapts to its reader within these limits.
	minTurnBytes = 32 << 10
	maxTurnBytes = 16 << 20
	// maxContendedTurnBytes applies while other fetches wait. Each of them waits for one turn of all before it.
	maxContendedTurnBytes = 2 << 20
	// unreservedBytes leaves space for the other fields of a small message.
	unreservedBytes = relay.SmallResponseBytes - 1<<10
)

// wholeTurn is what a wholeFetch knows about its turns.
type wholeTurn struct {
	turnBytes int  // the length of the next turn
	isTurn    bool // the node ends the open stream after turnBytes
	isIdle    bool // the last stream has given up its reservation at the topic's end

	received     int       // the bytes of responses in the open stream
	lastBytes    int       // those in its last message that had any
	lastReceived time.Time // when that came, or else when the stream began
}

// beginStream takes memory for the next stream if some is free, and tells the node how much it may send. It returns the
// limit for the stream's messages.
func (f *wholeFetch) beginStream(req *nodev1.FetchRequest) grpc.CallOption {
	if !f.isReserved() && !f.isIdle {
		f.memory.Try(fetchBytes) // there may be a backlog, which the node would read in vain
	}
	limit := f.sizeLimit(f.account, req)
	f.received = 0
	f.lastBytes = 0
	f.lastReceived = time.Now()
	f.isTurn = f.holdsScarceMemory(f.account)
	if f.account.IsShort(membudget.Streams) {
		f.turnBytes = min(f.turnBytes, maxContendedTurnBytes)
	}
	if f.isTurn {
		req.TurnBytes = uint32(f.turnBytes)
	} else if !f.isReserved() {
		req.UnreservedBytes = unreservedBytes
	}
	return limit
}

// checkAfterResponses returns an error if the fetch should release its reservation after so many bytes of responses.
func (f *wholeFetch) checkAfterResponses(bytes int) error {
	f.received += bytes
	f.lastBytes = bytes
	f.lastReceived = time.Now()
	if f.isTurn { // the node ends it
		return nil
	}
	return f.checkTurn(f.account, false)
}

// checkAfterSilence is checkAfterResponses for a message without responses. The node is at the topic's end, or else it waits
// for a rate limit, its own memory or the bucket. Either way nothing is in flight, so the stream can end without waste.
func (f *wholeFetch) checkAfterSilence(isAtEnd bool) error {
	isShort := f.isReserved() && f.account.IsShort(membudget.Streams)
	switch {
	case isShort && isAtEnd:
		return errIdle
	case isShort:
		return errNeedsTurn
	case isAtEnd && time.Since(f.lastReceived) >= turnTime:
		return f.checkTurn(f.account, true)
	}
	return nil
}

// endStream is releaseAfter for a wholeFetch.
func (f *wholeFetch) endStream(why error) (needed int, isAboutMemory bool) {
	// Only the end of a range or of the proxy's memory makes a node end this stream without an error.
	isLimited := f.isTurn || !f.isReserved()
	if isLimited && errors.Is(why, errFinished) {
		why = errNeedsTurn
	}
	f.isIdle = errors.Is(why, errIdle)
	if errors.Is(why, errPaused) {
		f.turnBytes = max(f.turnBytes/2, minTurnBytes)
	}
	reserved := f.memory.Size()
	needed, isAboutMemory = f.releaseAfter(why)
	// A large record is likely to follow another. With less memory, the node would read it only to name its size.
	if errors.Is(why, errNeedsTurn) && (f.lastBytes == 0 || f.lastBytes > 1<<20) {
		needed = max(needed, reserved)
	}
	return needed, isAboutMemory
}

// awaitTail waits until the tail has sent all its parts. Until then, a turn would fetch records that the client may never
// take. The next turn is longer if the client has kept up with a whole one.
func (f *wholeFetch) awaitTail(ctx context.Context, hasPaused bool) {
	began := time.Now()
	select {
	case f.isTailReady <- struct{}{}:
	case <-ctx.Done():
	}
	if !hasPaused && f.isTurn && f.received > 0 && time.Since(began) < turnTime {
		f.turnBytes = min(2*f.turnBytes, maxTurnBytes)
	}
}
