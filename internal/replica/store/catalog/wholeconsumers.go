package catalog

import (
	"context"
	"math"
	"slices"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// Rows is Consumer for each row of a topic with a bare name, by partition.
func (cs *Consumers) Rows(ctx context.Context, name record.Consumer) ([]ConsumerView, error) {
	rows, err := cs.c.Rows(name.Topic)
	if err != nil {
		return nil, err
	}
	// A new row appears a moment before the consumers that its entry gives it.
	if err := cs.c.lockShown(ctx, cs.c.Version()+1); err != nil {
		return nil, err
	}
	cs.c.mu.Unlock()
	views := make([]ConsumerView, len(rows))
	for i := range rows {
		name.Topic = rows[i].Name
		views[i], err = cs.Find(name)
		if err != nil {
			return nil, err
		}
	}
	return views, nil
}

// PartitionNews says in which partitions a cursor or a queue has to look again.
type PartitionNews struct {
	Count   int             // of all partitions; dead letters may lack some of them
	Changed []int           // these are new, or have got records, or the consumer has changed there
	Version uint64          // for the next call
	Next    <-chan struct{} // closed when there is further news
	Moved   <-chan struct{} // closed only at a new partition, and when the consumer gets a new epoch or is deleted in any
}

// NoPartitionNews is the Version for a caller that wants only the channels.
const NoPartitionNews = math.MaxUint64

// WatchPartitions returns what has happened since a Version to a consumer with a bare topic. For 0, every partition has changed.
// So a call that serves all partitions needs one channel, and no lookup for an idle partition.
func (cs *Consumers) WatchPartitions(name record.Consumer, since uint64) PartitionNews {
	cs.c.mu.Lock()
	defer cs.c.mu.Unlock()
	w := cs.watches.byTopic[name.Topic][name]
	isKept := w != nil
	if w == nil {
		cs.watches.version++
		w = &partitionWatch{versions: slices.Repeat([]uint64{cs.watches.version}, cs.c.partitions(name.Topic))}
		// Only its consumer's deletion removes a watch.
		isKept = cs.all.Has(namedConsumer{name: name})
		if isKept {
			cs.watches.add(name, w)
		}
	}
	news := PartitionNews{Count: len(w.versions), Version: cs.watches.version, Next: w.changed.Next(), Moved: w.moved.Next()}
	if !isKept {
		news.Next = cs.c.changed.Next()
		news.Moved = news.Next
	}
	for partition, version := range w.versions {
		if version > since {
			news.Changed = append(news.Changed, partition)
		}
	}
	return news
}

// Note makes WatchPartitions report a consumer's partition, for a change that only the leader knows.
func (cs *Consumers) Note(name record.Consumer) {
	cs.c.mu.Lock()
	defer cs.c.mu.Unlock()
	if s, exists := cs.all.Get(namedConsumer{name: name}); exists {
		cs.watches.noteConsumer(name, s.state, s.state)
	}
}

// partitionWatches holds the consumers for which WatchPartitions was called. Catalog.mu guards it.
type partitionWatches struct {
	version uint64 // counts the changes of all watches, so a new watch is ahead of every caller
	byTopic map[string]map[record.Consumer]*partitionWatch
}

type partitionWatch struct {
	versions []uint64 // of each partition's last change
	changed  wait.Signal
	moved    wait.Signal
}

func (ws *partitionWatches) add(name record.Consumer, w *partitionWatch) {
	if ws.byTopic == nil {
		ws.byTopic = make(map[string]map[record.Consumer]*partitionWatch)
	}
	if ws.byTopic[name.Topic] == nil {
		ws.byTopic[name.Topic] = make(map[record.Consumer]*partitionWatch)
	}
	ws.byTopic[name.Topic][name] = w
}

func (ws *partitionWatches) note(w *partitionWatch, partition int) {
	ws.version++
	for len(w.versions) <= partition {
		w.versions = append(w.versions, ws.version)
		w.moved.Fire()
	}
	w.versions[partition] = ws.version
	w.changed.Fire()
}

// noteRow notes that a row is new or has got records.
func (ws *partitionWatches) noteRow(row string) {
	if len(ws.byTopic) == 0 {
		return
	}
	base, partition, _ := record.SplitPartition(row)
	for _, w := range ws.byTopic[base] {
		ws.note(w, partition)
	}
}

// noteConsumer notes a consumer's new state, which is nil after its deletion. old is nil for a new consumer.
func (ws *partitionWatches) noteConsumer(name record.Consumer, old, state *machine.Consumer) {
	base, partition, _ := record.SplitPartition(name.Topic)
	name.Topic = base
	w := ws.byTopic[base][name]
	if w == nil {
		return
	}
	ws.note(w, partition)
	if old == nil || state == nil || old.Epoch != state.Epoch {
		w.moved.Fire()
	}
	if state == nil {
		delete(ws.byTopic[base], name)
	}
	if len(ws.byTopic[base]) == 0 {
		delete(ws.byTopic, base)
	}
}
