package kafka

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Rule is a promise that a history can contradict.
type Rule string

// The rules.
const (
	Acknowledged Rule = "acknowledged" // an acknowledged batch is at its offset (KF1)
	Whole        Rule = "whole"        // the log consists of whole batches that clients sent, and never ends within one (KF1)
	Order        Rule = "order"        // the batches of a connection keep their order (KF2)
	Once         Rule = "once"         // a batch is appended once, or without idempotence once for each attempt (KF3)
	Sequence     Rule = "sequence"     // a producer's batches follow each other without a gap (KF3)
	Refused      Rule = "refused"      // a refused batch or commit has no effect
	Content      Rule = "content"      // a fetch returns the log's records from its offset on, and skips none
	Watermark    Rule = "watermark"    // a high watermark covers its fetch's offset and records (KF5)
	Absence      Rule = "absence"      // neither the topic nor a known offset is reported as missing (KF4)
	Unseen       Rule = "unseen"       // a record that was reported to exist is in the log, and had been sent by then
	StaleEnd     Rule = "stale-end"    // ListOffsets covers every record that any client knew before the call
	StaleCommit  Rule = "stale-commit" // OffsetFetch returns a commit that no client knew as replaced before the call (KF4)
	OneOwner     Rule = "one-owner"    // a partition has one owner in a generation
	Generation   Rule = "generation"   // no commit takes effect after a newer generation (KF6)
	Skipped      Rule = "skipped"      // the group processes every record
)

// maxViolationsPerRule is how many violations of one rule a report describes. One fault often causes many.
const maxViolationsPerRule = 5

// Report holds the findings of a check.
type Report struct {
	Count map[Rule]int             // of violations
	Calls map[string]map[int16]int // by API and code

	subject    string // what is being checked
	violations []error
}

// Err describes the violations, or returns nil.
func (r *Report) Err() error { return errors.Join(r.violations...) }

// Check examines a history.
func Check(h *History) *Report {
	r := &Report{Count: map[Rule]int{}, Calls: map[string]map[int16]int{}, subject: "the topic"}
	for _, c := range h.Lookups {
		r.checkCode("Metadata", c)
	}
	for i := range h.Partitions {
		p := &h.Partitions[i]
		r.subject = fmt.Sprint("partition ", i)
		batches := r.checkProduces(p)
		r.checkOrder(batches)
		ends := knownEnds(p)
		r.checkEnds(p, batches, ends)
		r.checkFetches(p, ends)
		r.checkOwners(h, p)
		r.checkCommits(p, h.fenceOf(p))
		r.checkProcessed(p)
	}
	return r
}

func (r *Report) addViolation(rule Rule, format string, args ...any) {
	r.Count[rule]++
	if r.Count[rule] <= maxViolationsPerRule {
		r.violations = append(r.violations, fmt.Errorf("violated %q in %s: %s", rule, r.subject, fmt.Sprintf(format, args...)))
	}
}

// checkCode counts a call, and checks that it has found the topic.
func (r *Report) checkCode(api string, c Call) {
	if r.Calls[api] == nil {
		r.Calls[api] = map[int16]int{}
	}
	r.Calls[api][c.Code]++
	if c.Code == kerr.UnknownTopicOrPartition.Code || c.Code == kerr.UnknownTopicID.Code {
		r.addViolation(Absence, "%s did not find the topic: %+v", api, c)
	}
}

// fact is a number that a client has learned at the end of a call.
type fact struct {
	Call
	number int64
}

// timeline says what the clients together knew at each time about a number that only grows.
type timeline struct {
	facts   []fact  // by their end
	highest []int64 // highest[i] covers facts[:i]
}

func newTimeline(facts []fact) timeline {
	slices.SortFunc(facts, func(a, b fact) int { return cmp.Compare(a.End, b.End) })
	highest := make([]int64, len(facts)+1)
	for i, f := range facts {
		highest[i+1] = max(highest[i], f.number)
	}
	return timeline{facts, highest}
}

// before returns the highest number that was known before a time, or 0.
func (t timeline) before(at time.Duration) int64 {
	return t.highest[sort.Search(len(t.facts), func(i int) bool { return t.facts[i].End >= at })]
}
