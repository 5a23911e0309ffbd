package replica

import (
	"cmp"

	"github.com/logd-io/logd/internal/base/defaults"
	"github.com/logd-io/logd/internal/replica/state/entry"
)

// minTopicShare is more topics than one principal can have in format 2. The default share is not lower, so the switch
// takes nothing from a cluster with a small limit.
const minTopicShare = 3000

// TopicLimits bound the replicated state. A zero field stands for its default.
type TopicLimits = entry.Limits

// SetTopicLimits changes the limits that this node puts in force when it leads, within a second.
func (r *Replica) SetTopicLimits(l TopicLimits) {
	l.Max = cmp.Or(l.Max, defaults.MaxTopics)
	l.PerMinute = cmp.Or(l.PerMinute, defaults.TopicsPerMinute)
	l.Cursors = cmp.Or(l.Cursors, defaults.MaxCursors)
	l.Queues = cmp.Or(l.Queues, defaults.MaxQueues)
	l.RequestIDs = cmp.Or(l.RequestIDs, defaults.MaxRequestIDs)
	l.RequestIDAge = cmp.Or(l.RequestIDAge, defaults.RequestIDAge)
	l.Jobs = cmp.Or(l.Jobs, defaults.MaxJobs)
	l.Share = entry.Counts{
		Topics:  cmp.Or(l.Share.Topics, max(defaultShare(l.Max), min(l.Max, minTopicShare))),
		Cursors: cmp.Or(l.Share.Cursors, defaultShare(l.Cursors)),
		Queues:  cmp.Or(l.Share.Queues, defaultShare(l.Queues)),
	}
	r.limits.Store(&l)
}

// defaultShare returns 80% of a limit, rounded up.
func defaultShare(limit uint32) uint32 { return limit - limit/5 }

// TopicLimits returns the limits that this node puts in force when it leads.
func (r *Replica) TopicLimits() TopicLimits { return r.wantedLimits() }

func (s *shared) wantedLimits() TopicLimits { return *s.limits.Load() }
