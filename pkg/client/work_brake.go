package client

import (
	"cmp"
	"context"
	"math"
	"sync/atomic"
	"time"
)

const (
	// brakeFailures is the number of failures in a row from which a pool slows down.
	brakeFailures = 10
	// shortBrake is the pause between two jobs until the pool has watched the queue for watchTime. After that, while nobody does
	// better, it pauses only for deathBrake after a job's last attempt. So jobs that can be retried hold up no others.
	shortBrake = 20 * time.Millisecond
	watchTime  = 3 * time.Second
	deathBrake = 100 * time.Millisecond
	// longBrake is the longest pause while other workers succeed. A repaired pool needs that long to notice.
	longBrake = 30 * time.Second
	// compareInterval is the shortest time between two looks at the queue's progress.
	compareInterval = 500 * time.Millisecond
)

// brake slows the receiving of a pool whose jobs all fail. A broken pool fails faster than healthy ones succeed, so it would
// use up the attempts of most jobs. But a series of bad jobs looks the same to a healthy pool, which must get through
// them. The queue's progress tells the two apart: the pause is long only while other workers finish jobs.
type brake struct {
	queue  *Queue
	streak atomic.Pointer[streak] // nil after a success
}

// streak is a series of failures.
type streak struct {
	failures    atomic.Int64
	maxAttempts atomic.Uint32 // the queue's; 0: unknown
	hasKilled   atomic.Bool   // a last attempt has failed since the last pause
	ended       chan struct{}
	turn        chan struct{} // has a token for the worker that receives next; it guards the fields below

	pause            time.Duration
	began, compared  time.Time // the first and the last look at the queue
	succeeded        time.Time // when other workers were last seen to finish jobs
	comparedFailures int64
	finished         int64 // at least as many jobs as were finished at the last look
}

func (b *brake) noteSuccess() {
	s := b.streak.Load()
	if s == nil {
		return
	}
	// Several workers may succeed at once, and only one may close the channel.
	if b.streak.CompareAndSwap(s, nil) {
		close(s.ended)
	}
}

func (b *brake) noteFailure(attempt uint32) {
	if b.streak.Load() == nil {
		b.streak.CompareAndSwap(nil, &streak{ended: make(chan struct{}), turn: make(chan struct{}, 1), finished: math.MaxInt64})
	}
	if s := b.streak.Load(); s != nil {
		s.failures.Add(1)
		if last := s.maxAttempts.Load(); last > 0 && attempt >= last {
			s.hasKilled.Store(true)
		}
	}
}

// await returns when a worker may receive, or ctx has ended.
func (b *brake) await(ctx context.Context) {
	s := b.streak.Load()
	if s == nil || s.failures.Load() < brakeFailures {
		return
	}
	select {
	case s.turn <- struct{}{}:
		defer func() { <-s.turn }()
	case <-s.ended:
		return
	}
	if s.began.IsZero() {
		s.began = time.Now()
	}
	s.pause /= 2
	if s.doOthersSucceed(ctx, b.queue) {
		s.pause = min(max(time.Since(s.began), time.Second), longBrake)
		s.succeeded = time.Now()
	}
	pause := s.pause
	switch {
	case s.hasKilled.Swap(false):
		pause = max(pause, deathBrake)
	case time.Since(s.succeeded) < 2*longBrake || s.maxAttempts.Load() == 0 || time.Since(s.began) < watchTime:
		pause = max(pause, shortBrake)
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-s.ended:
	case <-ctx.Done():
	}
}

// doOthersSucceed reports whether jobs were finished since the last look, while this pool has failed again.
func (s *streak) doOthersSucceed(ctx context.Context, q *Queue) bool {
	failures := s.failures.Load()
	if failures == s.comparedFailures || time.Since(s.compared) < compareInterval {
		return false
	}
	least, most, err := s.finishedJobs(ctx, q)
	s.compared = time.Now()
	s.comparedFailures = failures
	if err != nil { // the next Receive reports a lasting problem
		return false
	}
	before := s.finished
	s.finished = most
	return least > before
}

// finishedJobs returns bounds for the number of jobs that were acked or cancelled, plus a constant. They differ by the
// records that were appended during the call.
func (s *streak) finishedJobs(ctx context.Context, q *Queue) (least, most int64, _ error) {
	ctx, cancel := context.WithTimeout(ctx, minAttemptTimeout)
	defer cancel()
	topic := q.client.Topic(q.topic)
	before, errBefore := topic.Describe(ctx)
	info, errQueue := q.Describe(ctx)
	after, errAfter := topic.Describe(ctx)
	s.maxAttempts.Store(info.GetSettings().GetMaxAttempts())
	others := int64(info.GetLag() + info.GetHeld() + info.GetDead() + info.GetSkipped())
	return int64(before.GetNext()) - others, int64(after.GetNext()) - others, cmp.Or(errBefore, errQueue, errAfter)
}
