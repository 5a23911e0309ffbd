package admit

import (
	"cmp"
	"maps"
	"slices"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/batcher"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/dispatch"
	"github.com/logd-io/logd/pkg/replica/machine"
)

// A worker finishes a unique job by deleting its key, with the receipt as done. If the key was written again while the job ran,
// that tombstone would make compaction end the newer job too. So the leader then leaves the deletion out. The key stays taken
// until the newer job finishes.

// mayFreeKey reports whether a part deletes a key in the topic of a receipt, whichever record that key has.
func mayFreeKey(p *record.Part, receipt *record.Mark) bool {
	isDeletion := p.Count == 1 && record.TombstoneEnd(p.Records) > 0 // a client's deletion is a part of its own
	namesVersion := p.Conditional || p.If != nil && p.If.Expect != record.ExpectPresent
	return isDeletion && !namesVersion && record.BaseTopic(p.Topic) == record.BaseTopic(receipt.Topic)
}

// guardFinish returns the refusal of a group that has a receipt and a deletion, or nil if the group stays in its batch.
func (g *guardedGroup) guardFinish() error {
	done := g.parts[0].Done
	view, _ := g.s.cfg.Catalog.Consumer(done.Consumer)
	if !view.Topic.HasKeys() || view.Topic.Config.AppendOnly {
		return nil // the state machine refuses the deletion
	}
	freesKey := func(p record.Part) bool {
		return mayFreeKey(&p, done) && dispatch.HasOpenJob(view.Consumer, done, p.FirstKey())
	}
	first := slices.IndexFunc(g.parts, freesKey)
	if first < 0 {
		// Either the key is not the job's own, or the state machine takes the group for a duplicate or refuses it.
		return nil
	}
	key := g.parts[first].FirstKey()
	versions, seen, err := g.s.cfg.Catalog.VersionsOfKey(done.Topic, key, 0)
	if err != nil {
		return &batcher.LookupError{Topic: done.Topic, Cause: err}
	}
	newer := newerValues(versions, &view.Topic, done.Offset)
	omitted := make(map[int]batcher.PartResult) // by part
	for i, p := range g.parts {
		if !freesKey(p) {
			continue
		}
		if result, ok := g.resultIfOmitted(&p, newer); ok {
			omitted[i] = result
		}
	}
	if len(omitted) > 0 {
		return g.finishWithout(omitted)
	}
	g.watch(done.Topic, key, seen)
	return nil
}

// newerValues returns those versions of a key that are values, and later than the job at an offset of t. The latest comes first.
func newerValues(versions []catalog.KeyVersion, t *catalog.Topic, job record.Offset) (newer []catalog.KeyVersion) {
	var position record.Position // if it is unknown, any value in another partition may be later
	for _, v := range versions {
		if v.Topic == t.Name && v.Offset == job {
			position = comparablePosition(t, job, v.Position)
		}
	}
	for _, v := range versions {
		isLater := v.Position >= position
		if v.Topic == t.Name {
			isLater = v.Offset > job
		}
		if isLater && !v.IsTombstone {
			newer = append(newer, v)
		}
	}
	slices.SortFunc(newer, func(a, b catalog.KeyVersion) int { return cmp.Compare(b.Position, a.Position) })
	return newer
}

// comparablePosition returns the position of a record of t, or 0 if a mirror may have copied it after newer records of other
// partitions.
func comparablePosition(t *catalog.Topic, offset record.Offset, position record.Position) record.Position {
	if offset < t.Keys.Partition.LateBefore {
		return 0
	}
	return position
}

// resultIfOmitted reports whether a deletion covers one of the newer values. Its client then gets the place of that value.
func (g *guardedGroup) resultIfOmitted(deletion *record.Part, newer []catalog.KeyVersion) (_ batcher.PartResult, ok bool) {
	isWhole := !deletion.HasPartitionName() && g.s.cfg.Catalog.Partitions(deletion.Topic) > 1
	for _, v := range newer {
		if isWhole {
			_, partition, _ := record.SplitPartition(v.Topic)
			return batcher.PartResult{Offset: v.Offset, Locations: []record.Location{{Partition: uint32(partition), Offset: v.Offset}}}, true
		}
		if v.Topic == deletion.Topic {
			return batcher.PartResult{Offset: v.Offset}, true
		}
	}
	return batcher.PartResult{}, false
}

// finishWithout returns the substitute that finishes the group's job, and appends its other parts in the same step.
func (g *guardedGroup) finishWithout(omitted map[int]batcher.PartResult) error {
	done := *g.parts[0].Done
	var kept []record.Part
	for i, p := range g.parts {
		if _, isOmitted := omitted[i]; !isOmitted {
			// With the request id, a retry would find only some of its parts, and never learn its outcome. The receipt
			// alone keeps the parts from being appended twice.
			p.Key = record.Key{}
			kept = append(kept, p)
		}
	}
	rest := batcher.Batch{Marks: []record.Mark{done}}
	if len(kept) > 0 {
		rest = g.ownBatch(kept)
	}
	return g.substitute(func() ([]batcher.PartResult, record.Position, error) {
		res, err := g.s.commitOwn(rest, done.Topic, g.retries)
		if err != nil {
			return nil, res.Position, err
		}
		if len(res.Marks) > 0 && res.Marks[0] != machine.Accepted {
			return nil, res.Position, refusalOfDone(&done, res.Marks[0])
		}
		results := slices.Clone(res.Parts)
		for _, i := range slices.Sorted(maps.Keys(omitted)) {
			results = slices.Insert(results, i, omitted[i])
		}
		return results, res.Position, nil
	})
}

// refusalOfDone returns the error that a group would have got for the verdict on its mark.
func refusalOfDone(done *record.Mark, v machine.Verdict) error {
	if v == machine.Stale { // the queue was rewound
		v = machine.AlreadyDone
	}
	return &dispatch.RefusedError{Consumer: done.Consumer, Verdict: v}
}
