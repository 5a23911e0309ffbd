package mirror

import (
	"context"

	"golang.org/x/sync/semaphore"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// The mirror reads this far ahead while the target commits. A message has about 256 KiB, plus the rest of an atomic batch
// or a record of up to 8 MiB.
const (
	readAheadMessages = 16
	readAheadBytes    = 8 << 20
)

// inbox buffers the messages of the source's stream. The zero value is empty forever.
type inbox struct {
	// Whoever takes a message from the channel calls release with it.
	messages chan *nodev1.ReadResponse
	space    *semaphore.Weighted
}

func newInbox() inbox {
	return inbox{make(chan *nodev1.ReadResponse, readAheadMessages), semaphore.NewWeighted(readAheadBytes)}
}

// weightOf returns how many bytes of an inbox a message takes. One that exceeds the inbox takes all of it.
func weightOf(resp *nodev1.ReadResponse) int64 {
	return int64(min(recordBytes(resp.GetBatches()), readAheadBytes))
}

func recordBytes(batches []*nodev1.MirrorBatch) (size int) {
	for _, b := range batches {
		size += len(b.GetRecords())
	}
	return size
}

// fill adds the messages of a stream, until that or ctx ends.
func (in inbox) fill(ctx context.Context, receive func() (*nodev1.ReadResponse, error)) error {
	for {
		resp, err := receive()
		if err != nil {
			return err
		}
		if in.space.Acquire(ctx, weightOf(resp)) != nil {
			return context.Cause(ctx)
		}
		select {
		case in.messages <- resp:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (in inbox) release(resp *nodev1.ReadResponse) { in.space.Release(weightOf(resp)) }
