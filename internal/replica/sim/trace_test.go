package sim

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// counts are what a run reports.
type counts struct {
	Entries, Applied, Acks, Repeats, Refused, Reads                           int
	Elections, Cuts, Installs, Restores, Crashes, Kills, Ends                 int
	Members, Ghosts, Crafted, Retained, Faults, Rollbacks                     int
	Withheld, Forced, EvictedIDs, ExpiredIDs, SlowHandovers                   int
	TopicChanges, TopicReads, Parts, PartsRefused, PartsUnknown               int
	Deliveries, Confirmed, Outputs, DeadLetters, Overtaken                    int
	Leases, RefusedLeases, Inherited, Adopted, Expiries                       int
	Blocked, Cancelled, Redriven, Forgotten                                   int
	Flushes, Migrations, Merges, Rewrites, Erasures, Purges                   int
	VoterChanges, Harmed, LowDisks, Interrupted, Behind                       int
	SizeCuts, FullTopics, PinnedReads                                         int
	Conditions, KeyConflicts, FailedLookups, OutdatedLookups, KeyReads, Holes int
	Points, Evictions, Swept, SwitchCrashes                                   int
	LateKeys, ModeChanges, LostKeyFiles                                       int
	Compactions, ExpiredTombstones, StoppedCursors                            int

	Growths, DeletedWholes, Divided, OvertakenParts, BareRefusals int
	Located, Relocated, CopiedTombstones, WholeDeliveries         int
	WholeKeyReads, SharedKeyReads, DoubtfulKeys, WholeKeyScans    int
	WholePages, Bookmarks, FollowedGrowths, StoppedFollowers      int
	KafkaAcks, KafkaJoined, KafkaLarge, KafkaRetries              int
	KafkaDuplicates, KafkaGaps, KafkaFenced, KafkaTombstones      int

	Compressed, Stamped, CompressedPieces, CompressedKafka, EndedCompressions int

	Jumps, Yielded, ReportedLosses, RefusedLetters int

	Commits, Aborts, TimedOut, OldTickets, LateCalls, AbortedReads int

	Replicas int // read replicas that have joined
}

type event struct {
	at   time.Duration
	node string
	what string
}

func (e event) String() string {
	return fmt.Sprintf("%12.6fs %-14s %s\n", e.at.Seconds(), e.node, e.what)
}

type violation struct {
	check, text string
	at          time.Duration
}

func (v *violation) String() string {
	return fmt.Sprintf("%v into it: violated %q: %s", v.at, v.check, v.text)
}

// logEventLocked adds an event to the trace. Each argument replaces the next "..", or else follows the text; mu is held.
func (o *oracle) logEventLocked(node, what string, args ...uint64) {
	for _, arg := range args {
		if !strings.Contains(what, "..") {
			what += " .."
		}
		what = strings.Replace(what, "..", strconv.FormatUint(arg, 10), 1)
	}
	o.file.printf(node, "%s", what)
	if o.found == nil { // later events must not displace the causes
		o.trace[o.eventCount%len(o.trace)] = event{at: time.Since(o.begin), node: node, what: what}
		o.eventCount++
	}
}

func (o *oracle) logEvent(node, what string, args ...uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.logEventLocked(node, what, args...)
}

// violateLocked notes the first violation; mu is held.
func (o *oracle) violateLocked(check, format string, args ...any) {
	if o.found != nil {
		return
	}
	o.found = &violation{check: check, text: fmt.Sprintf(format, args...), at: time.Since(o.begin)}
	o.file.printf("", "VIOLATION of %q: %s", check, o.found.text)
	o.traceModel()
	close(o.stop)
}

func (o *oracle) violate(check, format string, args ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.violateLocked(check, format, args...)
}

func (o *oracle) hasFailed() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.found != nil
}

// tail renders the last events before the violation.
func (o *oracle) tail(n int) string {
	o.mu.Lock()
	defer o.mu.Unlock()
	var b strings.Builder
	for i := max(0, o.eventCount-min(n, len(o.trace))); i < o.eventCount; i++ {
		b.WriteString(o.trace[i%len(o.trace)].String())
	}
	return b.String()
}

func (w *world) traceSettings() {
	w.o.file.printf("", "the cluster has faults for %v: %+v", w.opt.length, w.opt)
	w.o.file.printf("", "the time is %v; heartbeat %v, commit timeout %v, at most %d producers and %d newest request ids",
		time.Now().UTC(), w.heartbeat, w.commitTimeout, w.o.model.maxProducers, w.o.model.maxNewestIDs)
}

func (h *simHost) traceSettings() {
	h.w.o.file.printf(h.id, "has clock skew %v, segments of %d bytes, a cache of %d, a checkpoint each %d entries, syncs of %v, flush age %v, limits %+v",
		h.skew, h.segment, h.cache, h.checkpoint, h.syncTime, h.flushAge, h.limits)
}

// traceControl notes a control entry, with the fields that its description leaves out; mu is held.
func (o *oracle) traceControl(n *simNode, c entry.Control) {
	details := ""
	switch {
	case c.Topic != nil && c.Topic.Op == entry.Update:
		details = fmt.Sprintf("; only its %v", c.Topic.Fields)
	case c.Consumer != nil && c.Consumer.Fields != 0:
		details = fmt.Sprintf("; the fields %b of %+v", c.Consumer.Fields, c.Consumer.QueueConfig)
	case c.Erase != nil:
		details = fmt.Sprintf("; offsets %v", c.Erase.Ranges)
	}
	o.logEventLocked(n.id, fmt.Sprintf("applies entry %d of term %d: %v%s", o.applied, o.committedTerms[o.applied], c, details))
}

// traceBatch notes a batch and the model's verdicts. Batches are many, so only the file gets them; mu is held.
func (o *oracle) traceBatch(id string, b *entry.Batch, position record.Position, want machine.Outcome) {
	var parts []byte
	for i, p := range want.Parts {
		parts = fmt.Appendf(parts, "; %d for %s at offset %d, verdict %v", b.Parts[i].Count, b.Parts[i].Topic, p.Offset, p.Verdict)
		if p.Spread != nil {
			parts = fmt.Appendf(parts, ", divided as %+v", *p.Spread)
		}
		if k := b.Parts[i].Kafka; k != nil {
			parts = fmt.Appendf(parts, ", from Kafka's %+v", *k)
		}
	}
	for _, e := range b.Echoes {
		parts = fmt.Appendf(parts, "; a copy of part %d for partition %d", e.Part, e.Partition)
	}
	for i, verdict := range want.Marks {
		mark := &b.Marks[i]
		parts = fmt.Appendf(parts, "; action %d of %s at offset %d, verdict %v", mark.Action, mark.Name, mark.Offset, verdict)
	}
	o.file.printf(id, "applies entry %d: batch %x/%d/%d at position %d, verdict %v%s", o.applied, b.Producer[8:], b.Epoch, b.FirstSeq, position, want.Verdict, parts)
}

// traceDeletions notes the records that the topics' floors have passed since the last call; mu is held.
func (o *oracle) traceDeletions() {
	for _, t := range o.model.topics {
		if t.lowest <= t.traced {
			continue
		}
		newest := &t.records[t.lowest-1]
		o.logEventLocked("", fmt.Sprintf("entry %d deletes the offsets [%d, %d) of %d in topic %s (%v); the newest has position %d, and is %v old",
			o.applied, t.traced, t.lowest, len(t.records), t.name, t.config, newest.position, time.Since(time.Unix(0, newest.appended))))
		t.traced = t.lowest
	}
}

// traceModel notes the state that the checks expect; mu is held.
func (o *oracle) traceModel() {
	o.file.printf("model", "entry %d, positions [%d, %d), manifest %+v, voters %v",
		o.applied, o.packs.lowest, o.model.next, o.packs.Head, votersIn(o.config))
	for _, t := range o.model.topics {
		if t.deleted == nil {
			o.file.printf("model", "topic %s (%v) has id %d, the offsets [%d, %d), and pins %v", t.name, t.config, t.id, t.lowest, len(t.records), t.pinned)
		}
	}
	for name, c := range o.model.consumers {
		o.file.printf("model", "%v (%+v) has epoch %x, and works on the offsets [%d, %d)", name, c.settings, c.epoch, c.first, c.top)
	}
}

// traceNodes notes the state in which the running nodes end.
func (w *world) traceNodes() {
	for _, n := range w.up() {
		w.o.file.printf(n.id, "ends with %+v", n.r.Stats())
	}
}
