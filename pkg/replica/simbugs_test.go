package replica

import (
	"slices"
	"testing"
	"time"

	"github.com/logd-io/logd/internal/testutil"
)

// plantedBugs are mistakes in replication that the simulator has to find. Each has a description, and lists the
// checks that are meant for it.
var plantedBugs = []struct {
	name, what string
	caught     []string
	plant      func(*simOptions)
}{
	{"ack on propose", "a batch is acknowledged when Raft has taken it, not when it is committed",
		[]string{"acknowledged"}, func(o *simOptions) { o.bugs.batcher.AckProposed = true }},
	{"ack before the follower's sync", "one node acknowledges entries that it has not synced",
		[]string{"durable", "opens"}, func(o *simOptions) {
			o.configureHost = func(h *simHost) { h.skipsSync = h.id == simID(2, 1) }
		}},
	{"offsets when proposed", "a batch gets the offsets that the log seemed to end at when it was proposed",
		[]string{"acknowledged", "real time"}, func(o *simOptions) { o.bugs.batcher.PredictedOffsets = true }},
	{"new offsets for a duplicate", "a repeat is answered with the offsets it would get now",
		[]string{"once"}, func(o *simOptions) { o.bugs.machine.NewOffsets = true }},
	{"no sequence check", "a batch is appended regardless of its sequence",
		[]string{"once"}, func(o *simOptions) { o.bugs.machine.NoSequence = true }},
	{"expiry by clock", "each node expires producers by its own clock",
		[]string{"once", "state machine safety"}, func(o *simOptions) { o.bugs.machine.ExpireByClock = true }},
	{"no producers in a checkpoint", "a checkpoint lacks the producer table",
		[]string{"state machine safety"}, func(o *simOptions) { o.bugs.noProducers = true }},
	{"keys lost on restore", "the request keys of a checkpoint are not restored",
		[]string{"state machine safety"}, func(o *simOptions) { o.bugs.machine.LoseKeys = true }},
	{"next too high", "the offset index is left as it is when an earlier checkpoint is restored",
		[]string{"next"}, func(o *simOptions) { o.bugs.noRewind = true }},
	{"shown when stored", "one node serves stored records before they are committed",
		[]string{"committed only", "stops", "next"}, func(o *simOptions) {
			o.configureHost = func(h *simHost) { h.showsUncommitted = h.id == simID(2, 1) }
		}},
	{"vote not persisted", "one node forgets its vote when it restarts",
		[]string{"vote and term stay", "one vote a term"}, func(o *simOptions) {
			o.configureHost = func(h *simHost) { h.forgetVote = h.id == simID(3, 1) }
		}},
	{"term not persisted", "one node forgets its term when it restarts",
		[]string{"vote and term stay"}, func(o *simOptions) {
			o.configureHost = func(h *simHost) { h.forgetTerm = h.id == simID(3, 1) }
		}},
	{"ready too early", "a follower trusts a commit index from before its own start",
		[]string{"ready means caught up"}, func(o *simOptions) { o.bugs.readyEarly = true }},
	{"followers counted that did not answer", "a leader counts a follower that refused the pushed entries",
		[]string{"leader completeness", "committed entries stay", "state machine safety", "acknowledged"}, func(o *simOptions) {
			o.net.CountRefusals, o.length = true, 6*time.Minute
			o.rules = func(r *rules) { r.frontiers = false } // the frontiers alone would keep such a follower from leading
		}},
	{"position for offset", "a part is acknowledged with its position",
		[]string{"once"}, func(o *simOptions) { o.bugs.machine.OffsetIsPosition = true }},
	{"a refusal stops the sequence", "after a refused part, the producer's later batches count as a gap",
		[]string{"once"}, func(o *simOptions) { o.bugs.machine.RefusalEndsBatch = true }},
	{"limit from the configuration", "each node limits topics by its own setting",
		[]string{"once", "state machine safety"}, func(o *simOptions) { o.configureHost = func(h *simHost) { h.ownLimit = true } }},
	{"a rewind keeps the epoch", "a commit from before a rewind undoes it",
		[]string{ruleNoSkips}, func(o *simOptions) { o.consumers, o.bugs.machine.RewindKeepsEpoch = true, true }},
	{"done finishes earlier records", "a queue forgets the open records before a finished one",
		[]string{ruleNoSkips, "once"}, func(o *simOptions) { o.consumers, o.bugs.machine.DoneFinishesEarlier = true, true }},
	{"output again", "an output is appended although its input is finished",
		[]string{"once"}, func(o *simOptions) { o.consumers, o.bugs.machine.OutputAgain = true, true }},
	{"delivery without a read index", "a deposed leader delivers records that its successor has finished",
		[]string{ruleStaysDone}, func(o *simOptions) { o.consumers, o.stalls, o.dispatch.NoReadIndex = true, true, true }},
	{"done confirmed early", "an acknowledgement is confirmed before it is committed",
		[]string{ruleStaysDone}, func(o *simOptions) { o.consumers, o.dispatch.ConfirmEarly = true, true }},
	{"commit on delivery", "a cursor commits a record that its consumer has yet to handle",
		[]string{ruleNoSkips}, func(o *simOptions) { o.consumers, o.dispatch.CommitOnDelivery = true, true }},
	{"configuration lost", "a checkpoint is restored without the newest member",
		[]string{"configuration"}, func(o *simOptions) {
			o.configureHost = func(h *simHost) { h.oldConfig = true }
		}},
}

// Every planted bug is caught, by a check that is meant for it, and the run that
// caught it is clean without the bug.
func TestPlantedBugs(t *testing.T) {
	skipWithRace(t)
	for _, bug := range plantedBugs {
		t.Run(bug.name, func(t *testing.T) {
			t.Parallel()
			for seed := uint64(1); seed <= 40; seed++ {
				opt := simOptions{seed: seed, length: 30 * time.Second}
				bug.plant(&opt)
				res := simulate(t, opt)
				if res.found == nil {
					continue
				}
				t.Logf("%s: caught after %v of seed %d by %q: %s", bug.what, res.found.at.Round(time.Millisecond), seed, res.found.check, res.found.text)
				if !slices.Contains(bug.caught, res.found.check) {
					continue // the scheduler decides which consequence of a bug shows first
				}
				clean := simulate(t, simOptions{seed: seed, length: opt.length, consumers: opt.consumers, stalls: opt.stalls})
				clean.require(t, seed)
				return
			}
			t.Fatalf("%s: not caught by any of %q", bug.what, bug.caught)
		})
	}
}

// skipWithRace skips a search for a planted bug under the race detector, where it takes many minutes and runs
// only code that TestSimulation and TestRollbacks run too. "make test" runs the search.
func skipWithRace(t *testing.T) {
	t.Helper()
	if testutil.Race {
		t.Skip("make test runs it, without the race detector")
	}
}
