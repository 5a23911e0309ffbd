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

	shared map[string][]uint32 // the partitions with a value, besides the last one that the scan has found
}

// ListKeys reads a whole topic, and returns each existing key that has the prefix. It calls onRecord for each record that it reads.
func ListKeys(ctx context.Context, c *client.Client, name string, prefix []byte, onRecord func()) (*KeyList, error) {
	newest, err := listPartitionKeys(ctx, c.Topic(name), prefix, onRecord)
	if apierr.ReasonOf(err) != apierr.ReasonPartitioned {
		return &KeyList{Newest: newest}, err
	}
	refusal := err
	partitions, err := c.Topic(name).Partitions(ctx)
	if err != nil {
		return nil, err
	}
	hasIndex := partitions[0].GetKeys() != logv1.KeyMode_KEY_MODE_UNSPECIFIED
	if hasIndex && strings.HasSuffix(name, record.DeadSuffix) {
		return nil, refusal // a node refuses every lookup by this name, so all keys would seem doubtful
	}
	l := &KeyList{Newest: map[string]KeyLocation{}, Doubtful: map[string][]uint32{}, shared: map[string][]uint32{}}
	for _, p := range partitions {
		own, err := listPartitionKeys(ctx, c.Topic(p.GetName()).WithID(p.GetId()), prefix, onRecord)
		if err != nil {
			return nil, err
		}
		_, number, _ := record.SplitPartition(p.GetName())
		partition := new(uint32(number))
		for key, at := range own {
			if other, isKnown := l.Newest[key]; isKnown {
				l.shared[key] = append(l.shared[key], *other.Partition)
			}
			l.Newest[key] = KeyLocation{at.Offset, partition}
		}
	}
	// Only a node knows the order between partitions, and what they may have lost.
	whole := c.Topic(name).WithID(partitions[0].GetId())
	if hasIndex {
		return l, l.lookUp(ctx, whole)
	}
	for key := range l.shared {
		found, err := whole.Key(key).Find(ctx)
		if err != nil && apierr.ReasonOf(err) != apierr.ReasonKeyNotFound {
			return nil, err
		}
		l.relocate(key, found)
	}
	return l, nil
}

// lookUp corrects the list by the topic's index.
func (l *KeyList) lookUp(ctx context.Context, topic *client.Topic) error {
	const maxKeysPerCall = 1000
	all := l.Newest
	// Neighbours share their batches, which the node then reads once. The doubtful keys of a partition are neighbours too.
	keys := slices.SortedFunc(maps.Keys(all), func(a, b string) int {
		return cmp.Or(cmp.Compare(*all[a].Partition, *all[b].Partition), cmp.Compare(all[a].Offset, all[b].Offset))
	})
	count := maxKeysPerCall
	for len(keys) > 0 {
		count = min(count, len(keys), maxKeysPerCall)
		results, _, err := topic.Keys(keys[:count]...).Find(ctx)
		switch {
		case err == nil:
			for i, found := range results {
				l.relocate(keys[i], found)
			}
			keys = keys[len(results):]
			count *= 2
		case apierr.ReasonOf(err) != apierr.ReasonPartitioned:
			return err
		case count > 1:
			count /= 2 // a node of protocol 5 fails the whole call for any doubtful key
		default:
			l.doubt(keys[0])
			keys = keys[1:]
		}
	}
	return nil
}

func (l *KeyList) doubt(key string) {
	l.Doubtful[key] = append(slices.Clone(l.shared[key]), *l.Newest[key].Partition)
	delete(l.Newest, key)
}

func (l *KeyList) relocate(key string, found *logv1.KeyResult) {
	if found.GetRecord() == nil {
		delete(l.Newest, key)
		return
	}
	l.Newest[key] = KeyLocation{found.GetRecord().GetOffset(), found.Partition}
}

// listPartitionKeys is ListKeys for one partition.
func listPartitionKeys(ctx context.Context, topic *client.Topic, prefix []byte, onRecord func()) (map[string]KeyLocation, error) {
	topic, err := topic.Pin(ctx)
	if err != nil {
		return nil, err
	}
	offsets, err := topic.StableOffsets(ctx)
	if err != nil {
		return nil, err
	}
	newest := map[string]KeyLocation{}
	note := func(r *logv1.Record) error {
		onRecord()
		if key := r.GetKey(); r.GetTombstone() {
			delete(newest, string(key))
		} else if len(key) > 0 && bytes.HasPrefix(key, prefix) {
			newest[string(key)] = KeyLocation{Offset: r.GetOffset()}
		}
		return nil
	}
	// During a long scan, compaction may remove a record whose replacement came later. The second range has the replacement.
	end := client.AtOffset(offsets.Next)
	for _, r := range []client.Range{{Until: end}, {From: end}} {
		if err := topic.Scan(ctx, r, note); err != nil {
			return nil, explainRange(err)
		}
	}
	return newest, nil
}
