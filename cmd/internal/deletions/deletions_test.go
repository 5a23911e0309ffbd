package deletions

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/record"
)

// quickSeeds is how many seeds make test-all runs. Any run of as many must see all that wanted lists.
const quickSeeds = 4

var (
	firstSeed = flag.Uint64("from", 1, "the first seed")
	seeds     = flag.Uint64("seeds", quickSeeds, "how many seeds to run")
)

func TestModel(t *testing.T) {
	suite.Join(t, "heavy")
	counts := map[string]int{}
	played := 0
	for i := range *seeds {
		seed := *firstSeed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			played++
			testutil.Bubble(t, func(t *testing.T) { play(t, seed, counts) })
		})
	}
	if played < quickSeeds || t.Failed() {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		t.Logf("%7d × %s", counts[name], name)
	}
	assert.Empty(t, filter(wanted(), func(name string) bool { return counts[name] == 0 }), "no seed has seen these; add a story that leads to them")
}

// play tells all stories in a random order. Odd seeds tell them to their ends, and half of the seeds have a single voter.
// Of three seeds, one has format 6 until the story formatSwitch.
func play(t *testing.T, seed uint64, counts map[string]int) {
	w := newWorld(t, seed, []int{1, 3, 3, 1}[seed%4], []int{entry.Format6, entry.NewestFormat, entry.NewestFormat}[seed%3], counts)
	for _, i := range w.rand.Perm(len(stories)) {
		w.rand = rand.New(rand.NewPCG(seed, uint64(i+1))) // so a difference in timing does not change the later stories
		w.tell(stories[i], seed%2 == 0)
	}
	w.unify(nil)
	w.sleep(time.Minute)
	for range w.voters { // checks read from the leader
		w.elect()
	}
	if seed%4 == 0 {
		largePartition(w)
	}
	if seed%4 == 1 {
		largeRecords(w)
	}
	idleWeek(w, seed%8 == 4)
}

// wanted returns what a run must count. Without it, a cluster that refuses every call would pass.
func wanted() (names []string) {
	for _, c := range allCauses {
		names = append(names, "deletion by "+string(c))
	}
	modes := []string{record.NoKeys.String(), "history", "newest"}
	for prefix, all := range map[string][]string{
		"change of topic ": topicChoices.fields(),
		"change of block ": blockChoices.fields(),
		"change of queue ": queueChoices.fields(),
		"change of node ":  slices.Concat(retainChoices.fields(), otherChoices.fields()),
		"refusal of ":      {"set topic", "set queue", "reload", "read cursor", "receive unknown", "finish batch", "AlterConfigs", "CreatePartitions", "DeleteRecords", "Produce", "DeleteGroups", "OffsetDelete", "add unique", "scan"},
		"change of pair ":  slices.Sorted(maps.Keys(pairChoices)),
		"spared ": {"by the lag", "by the lag in an erasure", "by a disputed lag", "beside many partitions", "by compact", "by the active segment", "despite a null value", "empty key", "native cursor", "cursor that a native call moved", "cursor of a member",
			"cursor that is native in another partition", "native cursor by DeleteGroups", "newer job", "deleted key in a redrive", "job of another queue", "deleted queue", "reported start", "last record", "held record", "beside aborted bytes", "claimed name"},
		"gone ":                   {"after the lag", "by a null value", "from a later partition", "by retention.ms", "by retention.bytes", "after hiding a record", "as a late tombstone"},
		"null value with keys ":   modes,
		"empty key with keys ":    modes,
		"protection from ":        forbiddenCalls,
		"":                        {"tick", "duplicate", "offset of a transaction", "superseded offset", "range beside a transaction", "urgent delivery", "urgent redelivery", "limited delivery", "letter refused", "wrong clock", "doubtful key", "replaced value left out", "renewed tombstone", "tombstone for another partition", "large record", "compressed batch", "frame of a proxy", "erasure in a restore", "cursor stopped by a restore", "gap in a restore", "gap in an import", "gap in a promotion", "erasure in a copy"},
		"refusal of restore for ": {"records", "an erasure", "the cluster's size"},
		"call ": {
			"delete topic", "delete queue", "delete cursor", "read cursor", "erase key", "pack", "compact", "run", "purge by age", "rewind to earliest",
			"move key", "receive unknown", "finish batch", "upgrade", "restore",
			"CreateTopics", "CreatePartitions", "DeleteTopics", "OffsetDelete", "DeleteGroups", "LeaveGroup", "reset group", "commit", "abort",
		},
	} {
		for _, name := range all {
			names = append(names, prefix+name)
		}
	}
	return names
}
