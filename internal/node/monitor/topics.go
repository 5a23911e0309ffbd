package monitor

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/process/adminpage"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// A warning begins at warnPercent of a limit and ends below clearPercent, so that it does not flap.
const (
	warnPercent  = 80
	clearPercent = 75
)

// checksBeforeWarning is how many checks in a row must find the nodes' settings in disagreement before the leader
// warns. The leader learns that other nodes have reloaded their settings only with their next report.
const checksBeforeWarning = 3

// unknownCapacity stands for the space on a disk that cannot be measured.
const unknownCapacity = 1 << 56

// topicUsage says how near the topics are to their limits.
type topicUsage struct {
	catalog.Usage
	quotas catalog.Quotas
	jobs   catalog.JobUsage

	capacity   uint64 // the bytes that the log may take
	undeclared string // why a topic block is not in force; empty: all are, or this node does not lead
	differing  string // the warning that voters have other retention settings; empty: all agree
}

// TopicMeter measures the topics, and warns when they near a limit.
type TopicMeter struct {
	ID      string
	Replica Replica
	Policy  interface {
		Settings() *config.Node
		Unapplied() string
		Disagreement() string
	}
	Events *events.Log
	Logger hclog.Logger

	mu       sync.Mutex
	warnings map[string]string // by the kind of their event; guarded by mu. The map is immutable

	failedChecks int // how many checks in a row found settings that are not in force; used only by observe
}

// measure returns the usage of this moment.
func (m *TopicMeter) measure() *topicUsage {
	topics := m.Replica.Topics()
	st := m.Replica.Stats()
	u := &topicUsage{Usage: topics.Usage(), differing: m.Policy.Disagreement(), undeclared: m.Policy.Unapplied()}
	u.quotas = topics.Quotas()
	u.jobs.Quota = topics.JobQuota()
	if used, limit := scheduling(u.jobs); 100*uint64(used) >= clearPercent*uint64(limit) {
		u.jobs = topics.Consumers.JobUsage() // it visits every queue, and only a warning needs that
	}
	u.MaxTopics = cmp.Or(u.MaxTopics, int(m.Replica.TopicLimits().Max))
	u.capacity = unknownCapacity
	if st.DiskReserve != 0 { // the disk has been measured; DiskFree includes the log's unused space
		log := m.Replica.Log().Stats()
		u.capacity = max(uint64(max(log.Bytes-log.Unused, 0)+st.Packs.Bytes)+st.DiskFree, st.DiskReserve) - st.DiskReserve
	}
	if size := uint64(m.Policy.Settings().Retain.Size); size != 0 && size < u.capacity {
		u.capacity = size
	}
	return u
}

// observe updates the warnings from u, and reports those that begin or end.
func (m *TopicMeter) observe(u *topicUsage) {
	was := m.currentWarnings()
	warnings := map[string]string{}
	check := func(kind string, used, limit uint64, warning, allClear string) {
		switch warned := was[kind] != ""; {
		case used > 0 && !warned && 100*float64(used) >= warnPercent*float64(limit):
			warnings[kind] = warning
			m.Logger.Warn(warning, "node", m.ID)
			m.Events.Addf(kind, events.Warning, m.ID, "%s", warning)
		case used > 0 && warned && 100*float64(used) >= clearPercent*float64(limit):
			warnings[kind] = warning
		case warned:
			m.Logger.Info(allClear, "node", m.ID)
			m.Events.Addf(kind+"_over", events.Info, m.ID, "%s", allClear)
		}
	}
	checkQuotas(u, check)
	m.failedChecks++
	if u.undeclared == "" && u.differing == "" {
		m.failedChecks = 0
	}
	if m.failedChecks < checksBeforeWarning {
		u.undeclared, u.differing = "", ""
	}
	check("topic_block", u.blocksFailing(), 1, u.undeclared, "this node has no topic block left to apply")
	check("retain_differs", min(uint64(len(u.differing)), 1), 1, u.differing, "the retention settings of the voters no longer differ from this node's")
	m.mu.Lock()
	defer m.mu.Unlock()
	m.warnings = warnings
}

// blocksFailing returns 1 if a topic block is not in force, and 0 otherwise.
func (u *topicUsage) blocksFailing() uint64 { return min(uint64(len(u.undeclared)), 1) }

func (m *TopicMeter) currentWarnings() map[string]string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.warnings
}

// TopicSummary has the fields of agent.Topics.
type TopicSummary struct {
	Enabled  bool
	Count    int
	Holder   string
	Held     uint64
	Warnings []string
}

// Summary sums up the topics.
func (m *TopicMeter) Summary() TopicSummary {
	topics := m.Replica.Topics()
	s := TopicSummary{Enabled: topics.IsEnabled(), Count: topics.CountWholeTopics()}
	s.Warnings = slices.AppendSeq([]string{}, maps.Values(m.currentWarnings()))
	slices.Sort(s.Warnings)
	s.Holder, s.Held = topics.Space.Holder()
	return s
}

// topicFigures has the figures of a partition, or the sums of a topic's partitions.
type topicFigures struct {
	catalog.Extent
	next, written uint64
	records       uint64 // next without the gaps
	lastWrite     int64
}

// figuresOf measures the topic or partition with that name. After an error, the extent is incomplete.
func (m *TopicMeter) figuresOf(name string) (sum topicFigures, _ error) {
	rows, err := m.Replica.Topics().Select(name)
	for _, t := range rows {
		extent, extentErr := m.Replica.Topics().Space.Extent(t)
		err = cmp.Or(err, extentErr)
		sum.Lowest += extent.Lowest
		sum.Bytes += extent.Bytes
		sum.Stored += extent.Stored
		sum.Held += extent.Held
		sum.next += uint64(t.Next)
		sum.records += t.Gaps().Count(0, t.Next)
		sum.written += t.Bytes
		sum.lastWrite = max(sum.lastWrite, t.LastWrite)
	}
	return sum, err
}

// DefaultOffsets returns the readable offsets of the topic "default". The range is empty while the node
// restores its state or repairs its index.
func (m *TopicMeter) DefaultOffsets() (lowest, next uint64) {
	f, err := m.figuresOf(record.DefaultTopic)
	if err != nil {
		return f.next, f.next
	}
	return uint64(f.Lowest), f.next
}

// NewTable returns the admin page's table of topics.
func (m *TopicMeter) NewTable() *adminpage.Topics {
	return adminpage.NewTopics(func(context.Context) ([]adminpage.Topic, error) {
		all, err := m.Replica.Topics().List()
		shown := make([]adminpage.Topic, 0, len(all))
		byName := map[string]int{}
		for _, t := range all {
			i, isShown := byName[record.BaseTopic(t.Name)] // partition 0 comes first
			if !isShown {
				i = len(shown)
				byName[t.Name] = i
				shown = append(shown, adminpage.Topic{ID: t.ID, Name: t.Name, Config: t.Config})
			}
			shown[i].Next += uint64(t.Next)
			shown[i].InGaps += uint64(t.Next) - t.Gaps().Count(0, t.Next)
			shown[i].LastWrite = max(shown[i].LastWrite, t.LastWrite)
		}
		return shown, err
	}, func(t *adminpage.Topic) error {
		extent, err := m.figuresOf(t.Name)
		t.Lowest = uint64(extent.Lowest)
		t.Bytes = extent.Bytes
		t.Held = extent.Held
		return err
	})
}
