package upkeep

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/replica/leader/lead"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/requestid"
)

// Ticks replicates elapsed time, by which request ids and Kafka's producers expire.
//
// It measures the time since this node applied the last tick. That tick and the ids that it dates were committed
// earlier, so no id expires early. Followers measure too, so an election loses no time.
type Ticks struct {
	HasSpace    func() bool // enough disks are above their reserve
	IDs, Window prometheus.Gauge
	Logger      hclog.Logger

	hasProducers atomic.Bool

	mu       sync.Mutex
	status   requestid.Status // guarded by mu
	lastTick time.Time        // monotonic, so a jump of the clock expires no id; zero until Observe; guarded by mu
}

// Observe notes the state of m, which is locked.
func (t *Ticks) Observe(m *machine.Machine) {
	if m.Format() < entry.FormatTables {
		return // the time before the switch must not count, since ids may be added until then
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	s := m.RequestIDs()
	if t.lastTick.IsZero() || s.Ticks != t.status.Ticks {
		t.lastTick = time.Now()
	}
	t.status = s
	t.hasProducers.Store(m.KafkaProducers() > 0)
}

func (t *Ticks) read() (_ requestid.Status, lastTick time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.status, t.lastTick
}

// Run updates the metrics of request ids, and writes the ticks while this node leads.
func (t *Ticks) Run(ctx context.Context, n lead.Node) {
	lead.Repeat(ctx, time.Second, func(ctx context.Context) {
		s, lastTick := t.read()
		if lastTick.IsZero() {
			return
		}
		elapsed := time.Since(lastTick)
		t.IDs.Set(float64(s.IDs))
		t.Window.Set(s.Window(elapsed).Seconds())
		isDue := s.IsTickDue(elapsed) || t.hasProducers.Load() && elapsed >= machine.KafkaTick
		// On a low disk, ticks would use up the space that is left for the entries that free space.
		if _, isLeader := n.Term(); !isLeader || !isDue || !t.HasSpace() {
			return
		}
		// Without its number, a retry after an unknown outcome would count the same time twice.
		tick := entry.Tick{Number: s.Ticks + 1, Elapsed: elapsed}
		if _, err := n.Propose(ctx, entry.AdvanceTime(tick), "tick"); err != nil {
			t.Logger.Debug("the leader could not write a tick", "err", err) // the next round tries again
		}
	})
}
