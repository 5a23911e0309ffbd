package scan

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/pkg/apierr"
)

// transactionWait limits how long a scan waits at an open record. Transactions of running producers end much sooner, but that
// of a dead one can stay open for an hour.
const transactionWait = 5 * time.Second

// AwaitAll waits for the transactions that hold any part of the range. A caller that cannot report an error after the first
// record calls it before Read.
func (s *Scan) AwaitAll(ctx context.Context) error { return s.awaitDecided(ctx, s.rest.Next) }

// awaitNext waits while the scan's next record lies at or behind an open one. To end the range there would tell the caller
// that the later records do not exist.
func (s *Scan) awaitNext(ctx context.Context) error {
	if s.query.Newest {
		return s.AwaitAll(ctx)
	}
	return s.awaitDecided(ctx, s.rest.First+1)
}

// awaitDecided waits until no record below an offset is open. It returns NOT_READ with the cause if one stays so for too long.
func (s *Scan) awaitDecided(ctx context.Context, end uint64) error {
	backoff := wait.Backoff{Min: 5 * time.Millisecond, Max: 200 * time.Millisecond}
	deadline := time.Now().Add(transactionWait)
	var cause string
	for s.rest.Len() > 0 && s.stable != nil && *s.stable < end {
		if time.Now().After(deadline) {
			cause = cmp.Or(cause, fmt.Sprintf("offset %d belongs to a Kafka transaction that is still open; 'logd transaction list' shows it", *s.stable))
			return apierr.NotRead{Why: fmt.Sprintf("%s; the range has waited %v for it: retry, or end the range at that offset", cause, transactionWait)}
		}
		if err := wait.Sleep(ctx, backoff.Next()); err != nil {
			return err
		}
		got, err := s.src.Offsets(ctx, nil)
		if err != nil {
			return err
		}
		if got.GetStable() > *s.stable { // another transaction holds the range now
			deadline = time.Now().Add(transactionWait)
		}
		s.stable = got.Stable
		cause = got.GetStableCause()
	}
	return nil
}
