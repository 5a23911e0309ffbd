package kafka

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
)

const (
	// maxTopicMemory bounds a response about topics, decoded and encoded. It covers the Metadata of 100,000 topics with the
	// longest names.
	maxTopicMemory = 96 << 20
	// topicItemBytes covers an element of a response without its strings, and the growth of its slice.
	topicItemBytes = 256
)

var errTopicMemoryShort = errors.New("the memory for the response is not free")

// topicTally counts the memory of a response whose size is unknown beforehand.
type topicTally struct {
	memory  *membudget.Reservation
	used    int
	encoded int // the part of used that is for the encoded response
}

// buildWithin calls build until its tally has stayed within the reserved memory. A build that runs short keeps nothing, and
// starts again with more: requests that waited while they kept a part could wait for each other.
func (r *request) buildWithin(ctx context.Context, build func(*topicTally) (kmsg.Response, error)) (response, error) {
	for {
		tally := topicTally{memory: &r.memory}
		resp, err := build(&tally)
		if err == nil {
			resp.SetVersion(r.version)
			body := resp.AppendTo(make([]byte, 0, tally.encoded+topicItemBytes))
			return &encoded{pieces: [][]byte{body}, memory: cap(body)}, nil
		}
		if !errors.Is(err, errTopicMemoryShort) {
			return nil, err
		}
		if err := r.awaitTopicMemory(ctx, min(2*tally.used, maxTopicMemory)); err != nil {
			return nil, err
		}
	}
}

func (r *request) awaitTopicMemory(ctx context.Context, size int) error {
	ctx, cancel := r.Relay.Bounded(ctx)
	defer cancel()
	if err := r.memory.Wait(ctx, size); err != nil {
		return fmt.Errorf("wait for %d bytes of memory for the response: %w", size, err)
	}
	return nil
}

// add counts bytes that are held until the response is encoded, and bytes of that encoding.
func (t *topicTally) add(held, encoded int) error {
	t.used += held + encoded
	t.encoded += encoded
	switch {
	case t.used > maxTopicMemory:
		return fmt.Errorf("the response needs more than %d MiB; ask for fewer topics at a time", maxTopicMemory>>20)
	case t.used <= max(t.memory.Size(), relay.SmallResponseBytes): // clients must find their topics while fetches take all memory
	case !t.memory.Try(t.used + t.used/8):
		return errTopicMemoryShort
	}
	return nil
}
