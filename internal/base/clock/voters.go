package clock

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

const (
	// maxReadingAge is how long a reading counts. It outlasts a failed round of a follower, which may lead at any moment.
	maxReadingAge = 3 * slowInterval
	// maxRoundTrip bounds the error of a reading.
	maxRoundTrip = 10 * time.Second
)

// voters is what a node knows of the voters' clocks.
type voters struct {
	self     string
	ids      []string
	readings map[string]reading // of other nodes

	// The results of compare.
	hasMajority bool
	hasReadAll  bool
	agreed      *reading // the time of the last majority; nil: there has been none
	reached     *reading // without a majority: a time that enough other clocks have reached; nil: too few are known
}

func (v *voters) isAlone() bool { return len(v.ids) == 1 && v.ids[0] == v.self }

// compare looks for a clock with which a majority agrees. It prefers this node's own.
func (v *voters) compare(own reading) {
	maps.DeleteFunc(v.readings, func(_ string, r reading) bool { return own.at.Sub(r.at) > maxReadingAge })
	var others []time.Time
	for _, id := range v.ids {
		if r, isKnown := v.readings[id]; isKnown {
			others = append(others, r.continued(own.at))
		}
	}
	slices.SortFunc(others, time.Time.Compare)
	all := others
	// A non-voter's clock must not complete a majority of the voters.
	if slices.Contains(v.ids, v.self) {
		all = append([]time.Time{own.wall}, others...)
	}
	quorum := len(v.ids)/2 + 1
	at := slices.IndexFunc(all, func(t time.Time) bool { return countAgreeing(t, all) >= quorum })

	v.hasMajority = at >= 0
	v.hasReadAll = len(all) == len(v.ids)
	v.reached = nil
	switch {
	case v.hasMajority:
		v.agreed = &reading{wall: all[at], at: own.at}
	case len(others) >= max(quorum-1, 1):
		v.reached = &reading{wall: others[max(len(others)-quorum, 0)], at: own.at}
	}
}

func countAgreeing(t time.Time, all []time.Time) (n int) {
	for _, other := range all {
		if agree(t, other) {
			n++
		}
	}
	return n
}

// now returns the node's own time, unless the last majority contradicts it. That majority's time outlasts the majority.
// Otherwise a leader that is ahead would run scheduled jobs as soon as one other voter is down.
func (v *voters) now(own reading) time.Time {
	if v.agreed != nil && !agree(own.wall, v.agreed.continued(own.at)) {
		return v.agreed.continued(own.at)
	}
	return own.wall
}

// differences says how far each other voter's clock is ahead, for the operator.
func (v *voters) differences(own reading) (all []string) {
	for _, id := range v.ids {
		if r, isKnown := v.readings[id]; isKnown {
			all = append(all, fmt.Sprintf("%s: %v", id, r.continued(own.at).Sub(own.wall).Round(time.Second)))
		} else if id != v.self {
			all = append(all, id+": unknown")
		}
	}
	return all
}
