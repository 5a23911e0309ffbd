package admit

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/logd-io/logd/internal/replica/leader/batcher"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// A worker finishes a unique job by deleting its key, with the job's receipt as the `done` token. Suppose the job is at
// offset 5, and a producer writes the key again at offset 9 while it runs. The worker's tombstone would land at 10, and
// compaction would then remove the job at 9 before it has run. So the leader finishes the job, and leaves the deletion
// out. The key stays taken until the newer job finishes.
//
// The tombstone would also end the job in the topic's other queues. There too the leader finishes the job and leaves the
// deletion out. But then nobody would ever free the key, so the worker gets an error.

// deletesKey reports whether a part deletes a key in the topic of a receipt.
func deletesKey(p *record.Part, receipt *record.Mark) bool {
	isDeletion := p.Count == 1 && record.TombstoneEnd(p.Records) > 0 // a client's deletion is a part of its own
	return isDeletion && record.BaseTopic(p.Topic) == record.BaseTopic(receipt.Topic)
}

// namesVersion reports whether a deletion says which record of its key it expects. Then it cannot remove a newer job.
func namesVersion(p record.Part) bool {
	return p.Conditional || p.If != nil && p.If.Expect != record.ExpectPresent
}

// guardFinish decides about a group that has a receipt and a deletion. It returns nil if the group stays as it is, and
// otherwise the error for Batch.Refuse, which may be a substitute.
func (g *guardedGroup) guardFinish() error {
	done := g.parts[0].Done
	view, _ := g.s.cfg.Catalog.Consumers.Find(done.Consumer)
	if !view.Topic.HasKeys() || view.Topic.Config.AppendOnly {
		return nil // the state machine refuses the deletion
	}
	freesKey := func(p record.Part) bool {
		return deletesKey(&p, done) && dispatch.HasOpenJob(view.Consumer, done, p.FirstKey())
	}
	first := slices.IndexFunc(g.parts, freesKey)
	if first < 0 {
		// Either the key is not the job's own, or the state machine takes the group for a duplicate or refuses it.
		return nil
	}
	key := g.parts[first].FirstKey()
	versions, seen, err := g.s.cfg.Catalog.Keys.VersionsOfKey(done.Topic, key, 0)
	if err != nil {
		return &batcher.LookupError{Topic: done.Topic, Cause: err}
	}
	if other := g.otherQueue(versions); other != "" {
		return g.finishInSharedTopic(freesKey, other)
	}
	if !slices.ContainsFunc(g.parts, func(p record.Part) bool { return freesKey(p) && !namesVersion(p) }) {
		return nil
	}
	newer := newerValues(versions, &view.Topic, done.Offset)
	omitted := make(map[int]batcher.PartResult) // by part
	for i, p := range g.parts {
		if !freesKey(p) || namesVersion(p) {
			continue
		}
		if result, ok := g.resultIfOmitted(&p, newer); ok {
			omitted[i] = result
		}
	}
	if len(omitted) > 0 {
		return g.finishWithout(omitted, nil)
	}
	g.watch(done.Topic, key, seen)
	return nil
}

// otherQueue returns the name of another queue than the receipt's, in its partition or one that has a version of the key, or "".
func (g *guardedGroup) otherQueue(versions []catalog.KeyVersion) string {
	done := g.parts[0].Done
	for _, v := range append(slices.Clip(versions), catalog.KeyVersion{Topic: done.Topic}) {
		for _, queue := range g.s.cfg.Catalog.Consumers.QueuesOf(v.Topic) {
			if queue.Name != done.Name {
				return queue.Name
			}
		}
	}
	return ""
}

// finishInSharedTopic returns the refusal of a group whose deletion would end the job of another queue.
func (g *guardedGroup) finishInSharedTopic(freesKey func(record.Part) bool, other string) error {
	refusal := func(effect string) error {
		return &record.InvalidError{Field: "done", Why: fmt.Sprintf("deleting the job's key would end its job in queue %q too, so %s; "+
			"run logd queue set -unique, and let the workers ack instead of deleting", other, effect)}
	}
	omitted := make(map[int]batcher.PartResult)
	for i, p := range g.parts {
		if !freesKey(p) {
			continue
		}
		if namesVersion(p) && len(g.parts) > 1 { // the other parts depend on its condition
			return refusal("nothing was appended")
		}
		omitted[i] = batcher.PartResult{}
	}
	// The job's work is done. If the job stayed, each of its attempts would repeat that.
	return g.finishWithout(omitted, refusal("the job is finished and any other parts are appended, but the key stays"))
}

// newerValues returns the versions of a key that are later than the job at an offset of t, without tombstones. The
// latest comes first. Within t, offsets give the order, and between partitions, positions do.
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

// comparablePosition returns the position of a record of t, or 0 if that says nothing about its age. A mirror may have
// copied the record after newer records of other partitions. With 0, all of those count as later.
func comparablePosition(t *catalog.Topic, offset record.Offset, position record.Position) record.Position {
	if offset < t.Keys.Partition.LateBefore {
		return 0
	}
	return position
}

// resultIfOmitted reports whether a deletion would remove one of the newer values, and so must be left out. The client
// then gets the offset and the partition of that value as the deletion's result.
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

// finishWithout returns the substitute that finishes the group's job without the omitted parts. It appends the other
// parts in the same step. Then it fails with failure, unless that is nil.
func (g *guardedGroup) finishWithout(omitted map[int]batcher.PartResult, failure error) error {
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
	commit := func() (batcher.Result, error) { return g.s.commitDone(done, done.Topic) }
	if len(kept) > 0 {
		rest := g.ownBatch(kept)
		commit = func() (batcher.Result, error) { return g.s.commitOwn(rest, done.Topic, g.retries) }
	}
	return g.substitute(func() ([]batcher.PartResult, record.Position, error) {
		res, err := commit()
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
		return results, res.Position, failure
	})
}

// refusalOfDone returns the error that a group would have got for the verdict on its `done` token.
func refusalOfDone(done *record.Mark, v machine.Verdict) error {
	if v == machine.Stale { // the queue was rewound
		v = machine.AlreadyDone
	}
	return &dispatch.RefusedError{Consumer: done.Consumer, Verdict: v}
}
