package admit

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/replica/batcher"
	"github.com/logd-io/logd/pkg/replica/catalog"
)

const (
	// While packing lags, topics with keys take at most slowKeyRate records a second, in bursts of keysRetryAfter.
	slowKeyRate    = 20_000
	keysRetryAfter = 250 * time.Millisecond
)

// keyBrake limits the index of unpacked keys. It slows produces instead of stopping them, since a flush may have to wait for a long
// task, and a proxy holds a produce only for seconds. The rate falls to 0 at twice catalog.MaxUnpackedKeys.
type keyBrake struct {
	mu     sync.Mutex
	paidAt time.Time // when the rate has covered the admitted records; guarded by mu
}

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
	rows, _ := s.cfg.Catalog.UnpackedKeys()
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
		return &batcher.OverloadedError{RetryAfter: keysRetryAfter, Why: fmt.Sprintf(
			"%d records with keys await packing, and produces slow down from %d; if this lasts, see logd_packs_failing and the free disk space", rows, catalog.MaxUnpackedKeys)}
	}
	return nil
}

// AwaitKeySpace keeps a mirror from outrunning the flushes that bound the index in memory.
func (s *Submitter) AwaitKeySpace(ctx context.Context) error {
	for {
		if rows, _ := s.cfg.Catalog.UnpackedKeys(); rows < catalog.MaxUnpackedKeys {
			return nil
		} else if err := wait.Sleep(ctx, keysRetryAfter); err != nil {
			return err
		}
	}
}
