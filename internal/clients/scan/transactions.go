package scan

import (
	"context"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/pkg/apierr"
)

// transactionWait limits how long a scan waits at an open record. Transactions of running producers end much sooner, but that
// of a dead one can stay open for an hour.
const transactionWait = 5 * time.Second

// isHeld reports whether the scan's next record lies at or behind an open one. Only a caller's own bound can lead there. To end
// the range early would tell that caller that the records do not exist.
func (s *Scan) isHeld() bool {
	if s.stable == nil {
		return false
	}
	if s.query.Newest {
		return s.rest.Next > *s.stable
	}
	return s.rest.First >= *s.stable
}

// awaitTransaction waits while the scan is held. It returns NOT_READ with the cause if that takes too long.
func (s *Scan) awaitTransaction(ctx context.Context) error {
	backoff := wait.Backoff{Min: 5 * time.Millisecond, Max: 200 * time.Millisecond}
	for deadline := time.Now().Add(transactionWait); s.isHeld(); {
		if time.Now().After(deadline) {
			return apierr.NotRead{Why: fmt.Sprintf("offset %d belongs to a Kafka transaction that is still open after %v; "+
				"'logd transaction list' shows it; retry, or end the range there", *s.stable, transactionWait)}
		}
		if err := wait.Sleep(ctx, backoff.Next()); err != nil {
			return err
		}
		got, err := s.src.Offsets(ctx, nil)
		if err != nil {
			return err
		}
		s.stable = got.Stable
	}
	return nil
}
