package consume

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// KeyLocation is where a key's newest record is.
type KeyLocation struct {
	Offset    uint64
	Partition *uint32 // nil unless the list covers several
}

// KeyList is the result of ListKeys.
type KeyList struct {
	Newest map[string]KeyLocation
	// Doubtful has the keys whose newest record may be lost, with the partitions that still have a value.
	Doubtful map[string][]uint32

	disputed map[string][]uint32 // the keys with records in several partitions, and those with a value before the last
	deleted  map[string]*uint32  // the keys that end with a deletion in the last partition that has them, and that partition
}

// ListKeys reads a whole topic, and returns each existing key that has the prefix. It calls onRecord for each record that it reads.
func ListKeys(ctx context.Context, c *client.Client, name string, prefix []byte, onRecord func()) (*KeyList, error) {
	l := &KeyList{Newest: map[string]KeyLocation{}, Doubtful: map[string][]uint32{}, disputed: map[string][]uint32{}, deleted: map[string]*uint32{}}
	isListed := func(r *logv1.Record) bool {
		onRecord()
		return len(r.GetKey()) > 0 && bytes.HasPrefix(r.GetKey(), prefix)
	}
	noteInOrder := func(partition *uint32, r *logv1.Record) error {
		if isListed(r) {
			l.note(partition, r)
		}
		return nil
	}
	err := scanPartition(ctx, c.Topic(name), func(r *logv1.Record) error { return noteInOrder(nil, r) })
	if apierr.ReasonOf(err) != apierr.ReasonPartitioned {
		return l, err
	}
	refusal := err
	clear(l.Newest) // the topic may have grown during the scan
	partitions, err := c.Topic(name).Partitions(ctx)
	if err != nil {
		return nil, err
	}
	whole := c.Topic(name).WithID(partitions[0].GetId())
	if partitions[0].GetKeys() == logv1.KeyMode_KEY_MODE_UNSPECIFIED {
		// A node merges the partitions in the order of their appends. With keys, it would also leave out the doubtful ones.
		return l, explainRange(whole.ScanPartitions(ctx, client.Range{}, noteInOrder))
	}
	if strings.HasSuffix(name, record.DeadSuffix) {
		return nil, refusal // a node refuses every lookup by this name, so all keys would seem doubtful
	}
	for _, p := range partitions {
		_, number, _ := record.SplitPartition(p.GetName())
		partition := new(uint32(number))
		err := scanPartition(ctx, c.Topic(p.GetName()).WithID(p.GetId()), func(r *logv1.Record) error {
			if isListed(r) {
				l.noteAmongPartitions(partition, r)
			}
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	// Only a node knows the order between partitions, and what they may have lost. A lookup downloads the value again.
	keys := slices.Collect(maps.Keys(l.disputed))
	if !l.isCertain(ctx, c, whole.ID(), name) {
		keys = slices.AppendSeq(keys, maps.Keys(l.Newest))
	}
	return l, l.lookUp(ctx, whole, keys)
}

// isDeletion reports whether a key is absent if r is its newest record.
func isDeletion(r *logv1.Record) bool { return r.GetTombstone() || client.IsErased(r) }

// note takes a record that is newer than all earlier ones of its key.
func (l *KeyList) note(partition *uint32, r *logv1.Record) {
	if isDeletion(r) {
		delete(l.Newest, string(r.GetKey()))
	} else {
		l.Newest[string(r.GetKey())] = KeyLocation{r.GetOffset(), partition}
	}
}

// noteAmongPartitions is note for a scan of one partition after the other. It passes the same pointer for all records of a partition.
func (l *KeyList) noteAmongPartitions(partition *uint32, r *logv1.Record) {
	key := string(r.GetKey())
	if other := l.Newest[key].Partition; other != nil && other != partition {
		l.disputed[key] = append(l.disputed[key], *other)
	} else if other := l.deleted[key]; other != nil && other != partition && l.disputed[key] == nil {
		l.disputed[key] = nil
	}
	if isDeletion(r) {
		delete(l.Newest, key)
		l.deleted[key] = partition
	} else {
		delete(l.deleted, key)
		l.Newest[key] = KeyLocation{r.GetOffset(), partition}
	}
}

// isCertain reports whether a node says that the topic has no doubtful key. It asks after the scan, which a trim may have met.
func (l *KeyList) isCertain(ctx context.Context, c *client.Client, id uint64, name string) bool {
	for key := range l.Newest { // any key will do
		resp, _ := logv1.NewKeysClient(c.Conn()).GetMany(ctx, &logv1.GetManyKeysRequest{Topic: name, TopicId: id, Keys: [][]byte{[]byte(key)}})
		return resp.GetNoDoubtfulKeys() // after an error, the lookups of all keys retry, and report what is left
	}
	return true
}

// partitionsOf returns the partitions that have a value of a key.
func (l *KeyList) partitionsOf(key string) []uint32 {
	partitions := slices.Clip(l.disputed[key])
	if last := l.Newest[key].Partition; last != nil {
		partitions = append(partitions, *last)
	}
	return partitions
}

// sortForLookUp drops repeated keys, and those without any value. It sorts the others as their records are stored.
// Neighbours share their batches, which the node then reads once. The doubtful keys of a partition are neighbours too.
func (l *KeyList) sortForLookUp(keys []string) []string {
	type located struct {
		key       string
		partition uint32
		offset    uint64
	}
	var all []located
	for _, key := range keys {
		if partitions := l.partitionsOf(key); len(partitions) > 0 {
			all = append(all, located{key, partitions[len(partitions)-1], l.Newest[key].Offset})
		}
	}
	slices.SortFunc(all, func(a, b located) int {
		return cmp.Or(cmp.Compare(a.partition, b.partition), cmp.Compare(a.offset, b.offset), strings.Compare(a.key, b.key))
	})
	keys = keys[:0]
	for _, one := range slices.Compact(all) {
		keys = append(keys, one.key)
	}
	return keys
}

// lookUp corrects some keys of the list by the topic's index.
func (l *KeyList) lookUp(ctx context.Context, topic *client.Topic, keys []string) error {
	const maxKeysPerCall = 1000
	keys = l.sortForLookUp(keys)
	for len(keys) > 0 {
		results, _, err := topic.Keys(keys[:min(len(keys), maxKeysPerCall)]...).Find(ctx)
		switch {
		case err == nil:
			for i, found := range results {
				l.relocate(keys[i], found)
			}
			keys = keys[len(results):]
		case apierr.ReasonOf(err) != apierr.ReasonPartitioned:
			return err
		default: // a page ends before a doubtful key, so this is the first
			l.doubt(keys[0])
			keys = keys[1:]
		}
	}
	return nil
}

func (l *KeyList) doubt(key string) {
	l.Doubtful[key] = l.partitionsOf(key)
	delete(l.Newest, key)
}

func (l *KeyList) relocate(key string, found *logv1.KeyResult) {
	if found.GetRecord() == nil {
		delete(l.Newest, key)
		return
	}
	l.Newest[key] = KeyLocation{found.GetRecord().GetOffset(), found.Partition}
}

// scanPartition reads all records of one partition.
func scanPartition(ctx context.Context, topic *client.Topic, each func(*logv1.Record) error) error {
	topic, err := topic.Pin(ctx)
	if err != nil {
		return err
	}
	offsets, err := topic.StableOffsets(ctx)
	if err != nil {
		return err
	}
	// During a long scan, compaction may remove a record whose replacement came later. The second range has the replacement.
	end := client.AtOffset(offsets.Next)
	for _, r := range []client.Range{{Until: end}, {From: end}} {
		if err := topic.Scan(ctx, r, each); err != nil {
			return explainRange(err)
		}
	}
	return nil
}
