package topicrestore

import (
	"bytes"
	"context"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// Continuation says where a restored partition goes on.
type Continuation struct {
	Partition string `json:"partition"`
	Next      uint64 `json:"next_offset"`
}

// jumpOfImport returns where the private node continues. The erasure of a key appends a tombstone there, before the fence has
// fixed the end of the present topic. That record needs an offset that was never given out too.
func (j *job) jumpOfImport(h *export.Header) record.Offset {
	erasesKey := j.Erasures != nil && slices.ContainsFunc(j.Erasures.lines, func(e erasure) bool { return e.key != nil })
	hasKeys := slices.ContainsFunc(h.Topics, func(t export.Topic) bool { return t.Config.Keys != record.NoKeys })
	if erasesKey && hasKeys && j.name() == j.Topic {
		return j.JumpTo
	}
	return 0
}

// promotion returns the change that finishes the restore.
func (j *job) promotion() entry.MirrorChange {
	s := &j.dir.state
	c := entry.MirrorChange{Op: entry.Promote, Peer: s.Peer, Patterns: entry.Patterns{j.name()}}
	// Under another name, it continues no topic whose offsets the cluster might not know.
	if j.name() == j.Topic {
		c.JumpTo = j.JumpTo
		c.Restore.IsOwn = s.Origin.Cluster == s.Cluster
	}
	return c
}

// continuations lists the restored partitions that have a gap since the restore.
func (j *job) continuations(ctx context.Context) (all []Continuation, _ error) {
	d, err := j.cluster.describe(ctx, j.name())
	if err != nil {
		return nil, err
	}
	for _, t := range d.GetTopics() {
		gaps := record.GapsOf(t.GetGaps())
		if n := len(gaps); n > 0 && uint64(gaps[n-1].To) >= t.GetOrigin().GetCopied() {
			all = append(all, Continuation{t.GetName(), uint64(gaps[n-1].To)})
		}
	}
	return all, nil
}

// readdress renames the topic in those records of b that are meant for one of its queues, such as periodic jobs. With the old
// name, every queue of the copy would run them. A batch without the space for a longer name stays as it is.
func readdress(b *export.Batch, rename func(string) string) {
	if !bytes.Contains(b.Records, []byte(record.HeaderOnlyQueue)) {
		return
	}
	var records []byte
	for rest := b.Records; len(rest) > 0; {
		var rec []byte
		rec, rest, _ = record.Cut(rest) // the reader has checked the batch
		topic, queue, _ := strings.Cut(string(record.Header(rec, record.HeaderOnlyQueue)), "/")
		if renamed := rename(topic); renamed != "" && renamed != topic {
			rec = record.AppendHeader(record.WithoutHeaders(rec, record.HeaderOnlyQueue), record.HeaderOnlyQueue, renamed+"/"+queue)
		}
		records = record.AppendToBatch(records, rec)
	}
	if len(records) <= max(entry.MaxBatchBytes, len(b.Records)) {
		b.Records = records
	}
}
