package replica

import "time"

// diskRetryAfter is the retry hint for a producer that is refused for low disk space.
const diskRetryAfter = time.Second

// room returns a *DiskLowError unless this node and a majority of voters are above their reserve. While no
// voter is known to be low, room refuses nothing, and leaves nodes that are down to Raft. Once one is low,
// a silent voter does not count towards the majority.
func (e *engine) room() error { return e.counted(e.lackOfRoom()) }

// roomForConsumers is room for the small entries of consumers. They pass while this node and a majority of voters
// would still have room for an entry that frees space.
func (e *engine) roomForConsumers() error {
	err := e.lackOfRoom()
	if err != nil && !e.r.reserve.IsSpent() && e.followers.CanMajorityFreeSpace(votersOf(e.peers())) {
		return nil
	}
	return e.counted(err)
}

// counted returns a refusal for lack of disk space, or nil, after counting it.
func (e *engine) counted(refusal error) error {
	if refusal != nil {
		e.r.metrics.diskRefused.Inc()
	}
	return refusal
}

// lackOfRoom is room without the count.
func (e *engine) lackOfRoom() error {
	isLow := e.r.reserve.IsLow()
	if !e.r.rules.reserve || !isLow && !e.followers.IsAnyLow() {
		return nil
	}
	d := e.followers.Disks(votersOf(e.peers()), isLow)
	if !isLow && (len(d.Low) == 0 || d.IsMajorityAbove()) {
		return nil
	}
	refusal := &DiskLowError{Low: d.Low, Silent: d.Silent, RetryAfter: diskRetryAfter}
	if t, ok := e.r.topics.Holder(); ok {
		refusal.Holder = t.Name
	}
	return refusal
}
