package agent

import (
	"cmp"
	"context"
	"fmt"

	"github.com/logd-io/logd/internal/observe/adminpage"
	"github.com/logd-io/logd/internal/observe/events"
	"github.com/logd-io/logd/internal/syntax"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
)

// A warning begins at warnPercent of a limit and ends below clearPercent, so that it does not flap
// with each segment.
const (
	warnPercent  = 80
	clearPercent = 75
)

// checksBeforeWarning is how many checks in a row must find the nodes' settings in disagreement before the leader
// warns. The leader learns that other nodes have reloaded their settings only with their next report.
const checksBeforeWarning = 3

// unknownRoom stands for the space on a disk that cannot be measured.
const unknownRoom = 1 << 56

// topicUsage says how near the topics are to their limits. It is immutable once published.
type topicUsage struct {
	catalog.Usage
	pinningTopic string            // the topic with its own age that holds most disk space; empty: none has records
	pinned       uint64            // the bytes that this topic holds, which retain cannot free
	room         uint64            // the bytes that the log may take
	limitName    string            // the name of the limit that determines room
	undeclared   string            // why a topic block is not in force; empty: all are, or this node does not lead
	differing    string            // the warning that voters have other retention settings; empty: all agree
	failedChecks int               // for how many checks in a row u.undeclared or u.differing was set
	warnings     map[string]string // by the kind of their event
}

// measureTopics returns the usage of this moment, without warnings.
func (a *Agent) measureTopics() *topicUsage {
	topics, st := a.replica.Topics(), a.replica.Stats()
	u := &topicUsage{Usage: topics.Usage(), limitName: "the disk", differing: a.retentionWarning()}
	u.MaxTopics = cmp.Or(u.MaxTopics, int(a.replica.TopicLimits().Max))
	u.room = unknownRoom
	if st.DiskReserve != 0 { // the disk has been measured; DiskFree includes the log's unused space
		log := a.replica.Log().Stats()
		u.room = max(uint64(max(log.Bytes-log.Unused, 0))+st.DiskFree, st.DiskReserve) - st.DiskReserve
	}
	if size := uint64(a.live.Load().Retain.Size); size != 0 && size < u.room {
		u.room, u.limitName = size, "retain.size"
	}
	if why := a.declareFailure.Load(); why != nil {
		u.undeclared = *why
	} else if kept := a.keptByOthers(); len(kept) > 0 {
		u.undeclared = fmt.Sprintf("retention is paused for topic %q and all others of its age: this leader lacks the longer retain_age of other voters", kept[0].Name)
	}
	if len(topics.Floors()) == 1 { // no topic with records has an age of its own
		return u
	}
	all, _ := topics.List() // none while the node restores its state
	var oldest *catalog.Topic
	for i := range all {
		if t := &all[i]; t.Config.RetainAge != 0 && t.HasRecords() && (oldest == nil || t.Floor < oldest.Floor) {
			oldest = t
		}
	}
	if oldest != nil {
		extent, _ := topics.Extent(*oldest) // zero if the index is damaged, which has an alarm of its own
		u.pinningTopic, u.pinned = oldest.Name, extent.Held
	}
	return u
}

// observeTopics sets the warnings of u, publishes it, and reports the warnings that begin or end.
func (a *Agent) observeTopics(u *topicUsage) {
	was := a.usage.Load().warnings
	u.warnings = map[string]string{}
	check := func(kind string, used, limit uint64, warning, allClear string) {
		switch warned := was[kind] != ""; {
		case used > 0 && !warned && 100*float64(used) >= warnPercent*float64(limit):
			u.warnings[kind] = warning
			a.logger.Warn(warning, "node", a.id)
			a.events.Addf(kind, events.Warning, a.id, "%s", warning)
		case used > 0 && warned && 100*float64(used) >= clearPercent*float64(limit):
			u.warnings[kind] = warning
		case warned:
			a.logger.Info(allClear, "node", a.id)
			a.events.Addf(kind+"_over", events.Info, a.id, "%s", allClear)
		}
	}
	check("topics_max", uint64(u.Topics), uint64(u.MaxTopics),
		fmt.Sprintf("%d of at most %d topics exist: delete some, or raise topics.max", u.Topics, u.MaxTopics),
		"the number of topics is well below topics.max again")
	check("topics_state", uint64(u.StateBytes), uint64(u.MaxStateBytes),
		fmt.Sprintf("topics, cursors and queues take %d of at most %d bytes of state: delete some, or use shorter names", u.StateBytes, u.MaxStateBytes),
		"the state of topics, cursors and queues is well below its limit again")
	check("topic_pins", u.pinned, u.room,
		fmt.Sprintf("topic %q holds %s that retain cannot free, and %s allows %s: shorten the topic's age, or give the log more space",
			u.pinningTopic, syntax.Size(u.pinned), u.limitName, syntax.Size(u.room)),
		"topics with an age of their own leave the log enough space again")
	if u.undeclared != "" || u.differing != "" {
		u.failedChecks = a.usage.Load().failedChecks + 1
	}
	if u.failedChecks < checksBeforeWarning {
		u.undeclared, u.differing = "", ""
	}
	check("topic_block", u.blocksFailing(), 1, u.undeclared, "this node has no topic block left to apply")
	check("retain_differs", min(uint64(len(u.differing)), 1), 1, u.differing, "this node sees no voter with other settings of retention any more")
	a.usage.Store(u)
}

// blocksFailing returns 1 if a topic block is not in force, and 0 otherwise.
func (u *topicUsage) blocksFailing() uint64 { return min(uint64(len(u.undeclared)), 1) }

// extentOf returns the topic with that name, and how much it keeps.
func (a *Agent) extentOf(name string) (catalog.Topic, catalog.Extent, error) {
	t, err := a.replica.Topics().Find(name)
	if err != nil {
		return t, catalog.Extent{}, err
	}
	extent, err := a.replica.Topics().Extent(t)
	return t, extent, err
}

// defaultOffsets returns the readable offsets of the topic "default". The range is empty while the node
// restores its state or repairs its index.
func (a *Agent) defaultOffsets() (lowest, next uint64) {
	t, extent, err := a.extentOf(record.DefaultTopic)
	if err != nil {
		extent.Lowest = t.Next
	}
	return uint64(extent.Lowest), uint64(t.Next)
}

// numbering returns the word that messages use for a record's number in the whole log.
func numbering(hasTopics bool) string {
	if hasTopics {
		return "position"
	}
	return "offset"
}

func (a *Agent) newTopicsTable() *adminpage.Topics {
	return adminpage.NewTopics(func(context.Context) ([]adminpage.Topic, error) {
		all, err := a.replica.Topics().List()
		shown := make([]adminpage.Topic, len(all))
		for i, t := range all {
			shown[i] = adminpage.Topic{ID: t.ID, Name: t.Name, Next: uint64(t.Next), LastWrite: t.LastWrite, Config: t.Config}
		}
		return shown, err
	}, func(t *adminpage.Topic) error {
		_, extent, err := a.extentOf(t.Name)
		t.Lowest, t.Bytes, t.Held = uint64(extent.Lowest), extent.Bytes, extent.Held
		return err
	})
}
