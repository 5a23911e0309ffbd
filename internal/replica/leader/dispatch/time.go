package dispatch

import (
	"time"

	"github.com/logd-io/logd/internal/wire/record"
)

// Due times are replicated, so they go by the guarded time. Leases and waits go by the monotonic clock, which no jump affects.

func (d *Dispatcher) millis() record.Millis { return record.Millis(d.Clock.Read().Now.UnixMilli()) }

func (r *round) millis() record.Millis { return record.Millis(r.guarded.Now.UnixMilli()) }

// dueAt converts a monotonic time to a due time.
func (r *round) dueAt(t time.Time) record.Millis {
	return record.DueAt(r.guarded.Now.Add(t.Sub(r.now)))
}

// monotonic converts a due time.
func (r *round) monotonic(due record.Millis) time.Time {
	return r.now.Add(due.Time().Sub(r.guarded.Now))
}
