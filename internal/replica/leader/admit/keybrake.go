package admit

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// slowKeyRate is how many records a second the topics with keys take when the brake begins to act.
	slowKeyRate = 20_000
	// keysRetryAfter is the retry hint for a refused batch, and how far producers may run ahead of the rate.
	keysRetryAfter = 250 * time.Millisecond
)

// keyBrake bounds the memory of the index of keys. Each node keeps a row in memory for each record with a key until the
// record is packed. If packing lags, the brake slows produces instead of stopping them: packing may have to wait for a
// long task, and a proxy holds a produce only for seconds.
//
// The rate is slowKeyRate at catalog.MaxUnpackedKeys rows, and falls evenly to 0 at twice as many. For example, it is
// 20,000 records a second at 1,000,000 rows, and 10,000 at 1,500,000.
type keyBrake struct {
	mu     sync.Mutex
	paidAt time.Time // when the admitted records will be within the rate; guarded by mu
}

// admits reports whether so many records may pass while the index has so many rows. If so, it charges them to the rate.
func (k *keyBrake) admits(records, rows int64, now time.Time) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	rate := slowKeyRate * (2*catalog.MaxUnpackedKeys - rows) / catalog.MaxUnpackedKeys
	debt := max(k.paidAt.Sub(now), 0)
	if rate <= 0 || debt > keysRetryAfter {
		return false
	}
	k.paidAt = now.Add(debt + min(time.Duration(records)*time.Second/time.Duration(rate), 8*keysRetryAfter))
	return true
}

// brakeKeys refuses a batch for the moment if it would let the index of unpacked keys outgrow its memory.
func (s *Submitter) brakeKeys(b *batcher.Batch) error {
	rows, _ := s.cfg.Catalog.Keys.UnpackedKeys()
	if rows < catalog.MaxUnpackedKeys {
		return nil
	}
	var withKeys int64
	for i := range b.Parts {
		p := &b.Parts[i]
		if t, _ := s.cfg.Catalog.Find(p.Topic); t.HasKeys() {
			withKeys += int64(p.Count)
		}
	}
	if withKeys > 0 && !s.keyBrake.admits(withKeys, rows, time.Now()) {
		return apierr.Overloaded{RetryAfter: keysRetryAfter, Why: fmt.Sprintf(
			"%d records with keys await packing, and produces slow down from %d; if this lasts, see logd_packs_failing and the free disk space", rows, catalog.MaxUnpackedKeys)}
	}
	return nil
}

// AwaitKeySpace waits until the index of keys is below its limit, or ctx ends. It is the brake for a mirror, whose
// batches do not come through Submit.
func (s *Submitter) AwaitKeySpace(ctx context.Context) error {
	for {
		if rows, _ := s.cfg.Catalog.Keys.UnpackedKeys(); rows < catalog.MaxUnpackedKeys {
			return nil
		} else if err := wait.Sleep(ctx, keysRetryAfter); err != nil {
			return err
		}
	}
}
