package packer

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/store/catalog"
)

const (
	// maxDelay is the longest wait of a batch. A proxy gives up on a leader that is silent for three seconds.
	maxDelay = time.Second
	// maxCredit is how far producers may catch up after sending less than their rate. Timers are too coarse to delay
	// each small batch exactly, so later batches make up for a wait that was too long.
	maxCredit = 20 * time.Millisecond
	// minShare is the part of packing's rate that producers always get.
	minShare = 0.25
	// Producers always get enough extra rate to fill the free space within fillTime, however long the backlog is.
	fillTime = 5 * time.Minute
	// flushPatience is how long after the last flush packing counts as stuck. It allows for a merge in between.
	flushPatience = 2 * time.Minute
	// decay is the weight that earlier flushes keep in the measured rate at each new flush. The average must be long
	// enough to include a merge, which comes after every 16 flushes.
	decay = 0.9
	// warningInterval spaces the warnings, since a limit can begin and end with each flush.
	warningInterval = time.Minute
)

// progress says how fast the leader works off a backlog. It is immutable.
type progress struct {
	bytes, seconds float64 // of the log that recent flushes have packed; the time includes the tasks between them
	flushedAt      time.Time
}

// throttle slows producers while the log outgrows packing and would fill the disks (S9).
type throttle struct {
	progress atomic.Pointer[progress] // nil: there is no backlog, or slower producers would not help
	flushed  chan struct{}            // capacity 1: there is new progress
	deficit  atomic.Int64             // how much less space than the leader a majority of the voters has
	rate     atomic.Int64             // bytes a second; 0: there is no limit

	mu     sync.Mutex
	paidAt time.Time // when the rate has covered the admitted bytes; guarded by mu
}

// allowedRate returns how many bytes a second producers may append, or 0 for no limit. overdue is the part of the log
// that should already be packed, and free is the space above the reserve.
//
// The limit falls smoothly as overdue outgrows free. With 10 GiB free, there is no limit up to 10 GiB overdue.
// Producers get twice the rate of packing at 15 GiB, the same rate at 20 GiB, and a quarter from 50 GiB on, each plus
// free/fillTime.
func allowedRate(packingRate float64, overdue, free int64) int64 {
	free = max(free, 0)
	if overdue <= free {
		return 0
	}
	share := max(float64(free)/float64(overdue-free), minShare)
	return int64(min(share*packingRate+float64(free)/fillTime.Seconds(), 1<<40))
}

// delay admits a batch, and returns how long it has to wait for the earlier ones.
func (t *throttle) delay(bytes int, now time.Time) time.Duration {
	rate := t.rate.Load()
	if rate == 0 {
		return 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	debt := min(max(t.paidAt.Sub(now), -maxCredit), maxDelay)
	t.paidAt = now.Add(debt + min(time.Duration(bytes)*time.Second/time.Duration(rate), maxDelay))
	return max(debt, 0)
}

// IsThrottling reports whether Throttle may wait.
func (p *Packer) IsThrottling() bool { return p.throttle.rate.Load() > 0 }

// Throttle waits until producers may add that many bytes to the log, but for at most a second, or until ctx ends.
func (p *Packer) Throttle(ctx context.Context, bytes int) {
	if d := p.throttle.delay(bytes, time.Now()); d > 0 {
		p.Metrics.throttled.Add(d.Seconds())
		wait.SleepUnless(d, ctx.Done())
	}
}

// runThrottle adjusts the rate until ctx ends. The leader's loop cannot do that, since a task may hang.
func (p *Packer) runThrottle(ctx context.Context) {
	var warnedAt time.Time
	for wait.For(ctx, p.throttle.flushed) == nil {
		for ctx.Err() == nil {
			last := p.throttle.progress.Load()
			if last == nil || time.Since(last.flushedAt) >= flushPatience {
				break
			}
			overdue := int64(len(p.unpackedStarts(p.Catalog.View()))-flushSegments) * p.SegmentBytes
			free := p.commonSurplus(p.Node.Disk())
			rate := allowedRate(last.bytes/last.seconds, overdue, free)
			p.setRate(rate)
			if rate > 0 && time.Since(warnedAt) >= warningInterval {
				warnedAt = time.Now()
				p.Logger.Warn("packing is behind, so producers are limited; give the nodes more disk space or CPUs",
					"limit", syntax.Size(uint64(rate))+"/s", "above_reserve", syntax.Size(uint64(max(free, 0))))
			}
			wait.SleepUnless(tickInterval/10, ctx.Done())
		}
		p.setRate(0)
	}
}

func (p *Packer) setRate(rate int64) {
	p.throttle.rate.Store(rate)
	p.Metrics.produceLimit.Set(float64(rate))
}

// commonSurplus estimates the space above the reserve that this leader and a majority of the voters have. It asks nobody.
func (p *Packer) commonSurplus(own Disk) int64 { return own.Surplus - p.throttle.deficit.Load() }

// noteFlush measures a flush that has just ended. before is the view in which it began.
func (l *leader) noteFlush(before *catalog.View, began time.Time, err error) {
	segments := len(l.unpackedStarts(before))
	// A flush without a backlog is small, so its rate would understate what packing can do.
	if err != nil || segments < flushSegments {
		l.throttle.progress.Store(nil)
		return
	}
	last := l.throttle.progress.Load()
	if last == nil {
		last = &progress{flushedAt: began}
	}
	// Measure how much of the log the flush has covered, and not the size of its output. A flush over deleted records
	// writes little, but shortens the log just as much.
	from := before.LogFloor()
	share := float64(l.Catalog.View().LogFloor()-from) / float64(l.Catalog.NextPosition()-from)
	l.throttle.progress.Store(&progress{
		bytes:     decay*last.bytes + share*float64(segments)*float64(l.SegmentBytes),
		seconds:   decay*last.seconds + max(time.Since(last.flushedAt), time.Millisecond).Seconds(),
		flushedAt: time.Now(),
	})
	wait.Wake(l.throttle.flushed)
}
