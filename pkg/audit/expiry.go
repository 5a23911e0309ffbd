package audit

import (
	"time"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Raise is what a digest has seen when it found a longer retention period than the digest before it, as after a legal hold.
type Raise struct {
	// Time is when the topic has got the longer period, or else when the digest was made.
	Time time.Time `json:"time"`
	// Lowest is the topic's lowest offset when the digest was made. Only the records below it can have expired under the shorter period.
	Lowest uint64 `json:"lowest"`
}

// raiseSince returns the first raise of a topic's period since a digest. If the topic has not noted it, as before
// format 6, the time is that of the call, and isNoted is false.
func raiseSince(last *Header, t *logv1.Topic) (_ Raise, isNoted bool) {
	r := Raise{Time: time.Now().UTC(), Lowest: t.GetLowest()}
	for _, noted := range t.GetAgeRaises() {
		if noted.GetNext() >= last.Next && period(noted.GetRetainSeconds()).isLongerThan(period(last.RetainSeconds)) {
			if at := time.Unix(0, noted.GetTime()).UTC(); at.Before(r.Time) {
				r.Time = at
			}
			return r, true
		}
	}
	return r, false
}

// period is a retention period in seconds. 0 keeps records for ever.
type period uint64

func (p period) isLongerThan(other period) bool { return other != 0 && (p == 0 || p > other) }

// hasPassed reports whether a record is past the period at a time.
func (p period) hasPassed(e entry, at time.Time) bool {
	return p != 0 && at.Sub(e.appendTime).Seconds() >= float64(p)
}

// raises are the files of a chain that have a longer period than their predecessors, oldest first.
type raises []raisedFile

type raisedFile struct {
	Raise         // with a zero Time, the raise may be as late as now
	period period // the longer one
	before uint64 // the offsets below it are those of earlier files
}

// noteFile adds f if it is such a file. Call it after noteEntry has seen the entries of f.
func (rs *raises) noteFile(f, previous *Header) {
	if !period(f.RetainSeconds).isLongerThan(period(previous.RetainSeconds)) {
		return
	}
	r := raisedFile{Raise: f.Raise, period: period(f.RetainSeconds), before: f.From}
	if r.Time.IsZero() {
		// Earlier releases have noted only the period. Any record of the earlier files may have expired before it rose.
		r.Lowest = f.From
	}
	*rs = append(*rs, r)
}

// noteEntry dates the raises that lack a time. A record was appended after all earlier files were made.
func (rs raises) noteEntry(e entry) {
	for i := len(rs) - 1; i >= 0 && rs[i].Time.IsZero(); i-- {
		rs[i].Time = e.appendTime
	}
}

// canHaveExpired reports whether retention may have deleted a record of a file by now. A later raise counts for the record,
// unless that may have expired before it. A lower period never counts, or lowering it would excuse any deletion.
//
// Take a record from January with a period of 30 days, and a digest from March with 7 years. If the topic still had the record
// in March, it must stay for 7 years. Otherwise it has expired. A record from the end of February must stay in both cases.
func (rs raises) canHaveExpired(file *Header, e entry, now time.Time) bool {
	kept := period(file.RetainSeconds)
	for _, r := range rs {
		if r.before <= e.offset || !r.period.isLongerThan(kept) {
			continue
		}
		raisedBy := now
		if !r.Time.IsZero() && r.Time.Before(now) {
			raisedBy = r.Time
		}
		if e.offset < r.Lowest && kept.hasPassed(e, raisedBy) {
			return true
		}
		kept = r.period
	}
	return kept.hasPassed(e, now)
}
