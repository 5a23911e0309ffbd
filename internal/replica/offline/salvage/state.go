// Package salvage takes the state machine of a stopped node past lost entries.
//
// Later verdicts may depend on those entries, so it judges no part: the caller passes what the offset index has recorded. From that
// and from the intact entries, it infers what the lost ones must have changed. ../DESIGN.md has the invariants.
package salvage

import (
	"slices"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// State is a machine after a lost entry. It can only become the first state of a new cluster.
type State struct {
	// HasLostChanges is set once an entry is lost that may have been a control entry.
	HasLostChanges bool
	// Recreated are the queues whose creation is lost. They have the default settings, and are paused.
	Recreated []record.Consumer
	// Aborted is set by Finish.
	Aborted []AbortedRecords

	m       *machine.Machine
	edit    machine.Editor
	limits  entry.Limits
	names   map[uint64]string
	unnamed map[uint64]bool
	nextID  uint64 // above every topic id that the original machine can have given out

	retired    map[retiredEpoch]bool
	lacksEpoch map[record.Consumer]bool // an entry has given them a new one, which no mark has shown yet

	transactions transactions
}

// New continues with m. limits apply if it has to switch the format. names has the topics' names by id, and gets those that
// entries reveal. So a second pass with the same map knows a topic from its first record on, even if that entry is lost.
func New(m *machine.Machine, limits entry.Limits, names map[uint64]string) *State {
	return &State{
		m: m, edit: machine.NewEditor(m), limits: limits, names: names,
		unnamed: map[uint64]bool{}, retired: map[retiredEpoch]bool{}, lacksEpoch: map[record.Consumer]bool{},
	}
}

// needFormat switches to a format that an entry needs, since the entry of the switch may be lost.
func (s *State) needFormat(format int) {
	if s.m.Format() >= format {
		return
	}
	c := entry.Control{Format: format, Limits: &s.limits}
	if s.m.Format() >= entry.FormatTables {
		c.Limits = new(s.m.Summary().Limits)
	}
	if format >= entry.Format5 {
		// The lost switch may have been a migration, which deletes no key. The switch to format 5 would.
		c.Format = max(format, entry.Format6)
		c.SwitchedAt = time.Now().UnixNano()
	}
	s.change(c)
}

// change carries out a control entry that names no cluster, and so cannot fail.
func (s *State) change(c entry.Control) { _ = s.edit.Apply(c) }

// Lost passes a lost entry, of which the offset index has the given batches. records has theirs, or nil where they are corrupt.
func (s *State) Lost(index, term uint64, accepted []commitlog.Applied, records [][]byte) error {
	s.edit.Begin(index, term)
	s.edit.ForgetProducers() // their sequences have a gap
	s.transactions.lastLost = index
	if len(accepted) == 0 {
		// An entry without records may have been any change, such as the creation of a topic, which takes an id.
		s.HasLostChanges = true
		s.useProvisionalIDs()
		s.nextID++
		if s.m.Format() >= entry.FormatExtended {
			s.nextID += record.MaxPartitions // each partition takes one
		}
	}
	for i := range accepted {
		t, err := s.append(&accepted[i], &record.Part{Count: accepted[i].Count, Records: records[i]}, record.Transaction{})
		if err != nil {
			return err
		}
		s.noteLostPart(t, &accepted[i])
	}
	return nil
}

// Apply passes an intact command, of which the offset index has the given batches.
func (s *State) Apply(index, term uint64, data []byte, accepted []commitlog.Applied) error {
	s.edit.Begin(index, term)
	if entry.IsControl(data) {
		return s.applyControl(data)
	}
	return s.applyBatches(data, accepted)
}

func (s *State) applyControl(data []byte) error {
	c, err := entry.DecodeControl(data)
	if err != nil {
		return err
	}
	if c.NeedsTables() || c.NeedsTopics() && !s.m.HasTopics() {
		s.needFormat(entry.FormatTables)
	}
	s.needFormat(c.NeededFormat())
	s.useProvisionalIDs()
	switch {
	case c.Cluster != "":
		s.m.Cluster = c.Cluster
	case s.HasLostChanges && (c.Floors != nil || c.Lowest != 0):
		// A floor applies to every topic with its age, and a lost entry may have raised the age of any.
	case c.Topic != nil:
		s.changeTopic(c.Topic)
	case c.Consumer != nil:
		s.changeConsumer(c.Consumer)
	case c.Group != nil:
		s.changeGroup(c.Group)
	case c.GroupDeletion != nil:
		s.deleteGroup(c.GroupDeletion)
	case c.Erase != nil:
		s.erase(c.Erase)
	case c.Swap != nil:
		s.swap(c.Swap)
	default:
		s.change(c)
	}
	return nil
}

// erase cuts the ranges at the topic's end. The machine would otherwise refuse them all, if the newest records are lost.
func (s *State) erase(e *manifest.Erase) {
	t, _ := s.m.TopicByID(e.Topic)
	for i := range e.Ranges {
		e.Ranges[i].To = min(e.Ranges[i].To, t.Next)
	}
	e.Ranges = slices.DeleteFunc(e.Ranges, func(r manifest.Range) bool { return r.From >= r.To })
	for i := range e.Keys {
		e.Keys[i].Before = min(e.Keys[i].Before, t.Next)
	}
	s.change(entry.Control{Erase: e})
}

// swap ignores a swap that builds on a lost one. The caller then finds that files are missing, and reads their successors.
func (s *State) swap(swap *manifest.Swap) {
	if packs := s.edit.Manifest(); swap.Purged > packs.Requested {
		packs.RequestPurge(swap.Purged, packs.Packed)
	}
	for _, c := range swap.Compacted {
		s.needKeys(c.Topic, c.Mode)
	}
	s.change(entry.Control{Swap: swap})
}

// Finish ends the log at an entry, in format 3 or later. It returns the made-up names of the topics whose own are lost.
func (s *State) Finish(index, term uint64) (unnamed []string) {
	s.edit.Begin(index, term)
	s.needFormat(entry.FormatTables)
	if s.HasLostChanges {
		// The caller will give each topic with keys a history, until an operator restores its settings. A later migration would
		// then keep none of its null values.
		s.needFormat(entry.Format5)
	}
	s.replaceProvisionalIDs()
	s.finishTransactions()
	s.edit.ForgetKafkaProducers() // a salvage follows no sequences, so each row would refuse its producer's next batch
	for _, t := range slices.Collect(s.m.Topics()) {
		if s.HasLostChanges { // the lost entry may have been a cut, with doubts of its own
			s.edit.ForgetCutChecks(t.ID)
		}
		if s.unnamed[t.ID] {
			unnamed = append(unnamed, t.Name)
		}
	}
	return unnamed
}

// SetRuns replaces the manifest's runs by ones that hold all retained records. The other files up to last become obsolete.
func (s *State) SetRuns(runs manifest.Runs, last manifest.Number) {
	packs := s.edit.Manifest()
	packs.Runs = runs
	packs.Packed = s.m.Next
	packs.Last = last
}
