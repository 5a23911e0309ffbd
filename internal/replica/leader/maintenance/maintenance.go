package maintenance

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/leader/retention"
)

// idlePeriod is how often maintenance looks for segments to remove while there are none.
const idlePeriod = 5 * time.Second

// retryPause is the pause before a failed checkpoint or retention is retried, for example on a full
// disk.
const retryPause = time.Second

// Run blocks until ctx ends. A fatal fault of the store ends its goroutine.
func (m *Maintainer) Run(ctx context.Context) {
	tick := time.NewTimer(retention.SweepPeriod)
	defer tick.Stop()
	var pace retention.SweepPacer
	var retryAt time.Time // time of the next retry; zero: nothing failed
	failures, isIdle := 0, false
	var late lateStart
	for {
		select {
		case <-m.wake:
			if !retryAt.IsZero() {
				continue
			}
		case now := <-tick.C:
			late.check(m, now)
			st := m.cfg.Store.Log().Stats()
			n := 0
			if st.GoingBytes > 0 {
				n = pace.Due(now, st.Going)
				// At the usual pace, refused producers and an erasure would wait, and packed records would be stored twice.
				isUrgent := m.cfg.Reserve.IsLow() || m.isPurging() || m.cfg.Catalog.View().Packed > 0
				if n == 0 && isUrgent {
					n = 1
				}
			}
			for range n {
				m.cfg.Store.Sweep()
			}
			isIdle = st.GoingBytes == 0 && retryAt.IsZero() && !m.isPurgeFresh()
			if !isIdle {
				tick.Reset(retention.SweepPeriod)
			} else {
				tick.Reset(idlePeriod)
			}
			if retryAt.IsZero() && !m.isPurgeFresh() || now.Before(retryAt) {
				continue
			}
		case <-ctx.Done():
			return
		}
		began := time.Now()
		m.Rounds.Begin()
		err := m.maintainOnce(ctx)
		hasWork := err != nil || m.cfg.Store.Log().Stats().GoingBytes > 0 || m.isPurgeFresh()
		m.Rounds.End(!hasWork)
		if isIdle && hasWork {
			isIdle = false
			tick.Reset(retention.SweepPeriod)
		}
		if err == nil || errors.Is(err, raft.ErrRaftShutdown) || ctx.Err() != nil {
			retryAt = time.Time{}
			failures = 0
			continue
		}
		// A large checkpoint that does not fit must not keep the disk busy and full.
		retryAt = time.Now().Add(max(retryPause, 4*time.Since(began)))
		// A single failure may only mean that a configuration is committed but not applied yet.
		failures++
		if failures == 2 {
			m.cfg.Logger.Warn("this node could not take a checkpoint or move the start of the log", "err", err)
		}
	}
}

// isPurgeFresh reports whether a purge has recently begun to wait for this node's log. No event announces that a segment has
// gone, or that the followers have caught up, so each such step would otherwise wait for the packer's tick. A longer wait is
// for a backup or an outage.
func (m *Maintainer) isPurgeFresh() bool {
	return m.isPurging() && time.Since(m.start.goalAt) < idlePeriod
}

// lateStart detects a log that starts above the lowest retained position, although a log may start only where
// all earlier records are deleted or packed (I34). The repair code of earlier versions could leave such a log.
type lateStart struct {
	since      time.Time // zero: the start is not late
	isReported bool
}

// check logs an error once the log has started above the lowest retained position for a minute. A shorter time is
// normal: a node that has just installed a checkpoint has yet to apply the entry that deleted the records below it.
func (l *lateStart) check(m *Maintainer, now time.Time) {
	if m.cfg.HasAppliedLog() {
		m.cfg.Catalog.AcceptLateStart()
	}
	lacking := m.missingRecords()
	m.lacksRecords.Store(lacking > 0)
	switch {
	case lacking == 0:
		*l = lateStart{}
		m.cfg.Lacking.Set(0)
	case l.since.IsZero():
		l.since = now
	case now.Sub(l.since) > time.Minute:
		m.cfg.Lacking.Set(float64(lacking))
		if !l.isReported {
			l.isReported = true
			m.cfg.Logger.Error("this node lacks records that the cluster retains", "node", m.cfg.ID, "records", lacking)
		}
	}
}

// missingRecords returns how many positions lie between the lowest retained one and the start of the log. It returns 0
// until the node has caught up.
func (m *Maintainer) missingRecords() uint64 {
	if !m.cfg.HasCaughtUp() {
		return 0
	}
	start := m.cfg.Store.Log().Start().Offset
	return start - min(start, uint64(m.cfg.State.LogFloor()))
}

// maintainOnce takes a checkpoint if one is due or all are lost, and moves the start of the log. On a full disk it
// takes space from the ballast file, but only for writes that are needed before a restart or before segments can be
// deleted.
func (m *Maintainer) maintainOnce(ctx context.Context) error {
	moveStart := func() error { return m.moveStart(ctx) }
	run := func(isUrgent bool, write func() error) error {
		if isUrgent && m.cfg.Store.Log().BytesBelow(uint64(m.cfg.State.LogFloor())) > 0 {
			return m.cfg.Reserve.WithBallast(write)
		}
		return write()
	}
	var errs []error
	if m.cfg.Reserve.IsLow() && m.cfg.Catalog.View().Packed > 0 { // there may be space for only one checkpoint
		errs = append(errs, run(true, moveStart))
	}
	if m.cfg.Store.Damage().Checkpoint != nil {
		errs = append(errs, m.cfg.Reserve.WithBallast(m.cfg.Checkpoint))
	} else if m.advancePurge() {
		errs = append(errs, m.cfg.Reserve.WithBallast(m.cfg.Checkpoint))
	} else if m.cfg.State.IsCheckpointDue() {
		errs = append(errs, run(m.cfg.State.IsRetainedBeyondCheckpoint(), m.cfg.Checkpoint))
	}
	return errors.Join(append(errs, run(true, moveStart))...)
}
