package consume

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/record"
)

// KeyLocation is where a key's newest record is.
type KeyLocation struct {
	Offset    uint64
	Partition *uint32 // nil unless the list covers several
}

// ListKeys reads a whole topic, and returns each existing key that has the prefix. It calls onRecord for each record that it reads.
func ListKeys(ctx context.Context, c *client.Client, name string, prefix []byte, onRecord func()) (map[string]KeyLocation, error) {
	all, err := listPartitionKeys(ctx, c.Topic(name), prefix, onRecord)
	if apierr.ReasonOf(err) != apierr.ReasonPartitioned {
		return all, err
	}
	partitions, err := c.Topic(name).Partitions(ctx)
	if err != nil {
		return nil, err
	}
	all = map[string]KeyLocation{}
	shared := map[string]bool{}
	for _, p := range partitions {
		own, err := listPartitionKeys(ctx, c.Topic(p.GetName()).WithID(p.GetId()), prefix, onRecord)
		if err != nil {
			return nil, err
		}
		_, number, _ := record.SplitPartition(p.GetName())
		partition := new(uint32(number))
		for key, at := range own {
			if _, isKnown := all[key]; isKnown {
				shared[key] = true
			}
			all[key] = KeyLocation{at.Offset, partition}
		}
	}
	// Only a node knows the order between partitions, and what they may have lost.
	whole := c.Topic(name).WithID(partitions[0].GetId())
	if partitions[0].GetKeys() != logv1.KeyMode_KEY_MODE_UNSPECIFIED {
		return all, lookUpKeys(ctx, whole, all)
	}
	for key := range shared {
		found, err := whole.Key(key).Find(ctx)
		if err != nil && apierr.ReasonOf(err) != apierr.ReasonKeyNotFound {
			return nil, err
		}
		relocateKey(all, key, found)
	}
	return all, nil
}

// lookUpKeys corrects a list by the topic's index.
func lookUpKeys(ctx context.Context, topic *client.Topic, all map[string]KeyLocation) error {
	const keysPerCall = 1000
	// Neighbours share their batches, which the node then reads once.
	keys := slices.SortedFunc(maps.Keys(all), func(a, b string) int {
		return cmp.Or(cmp.Compare(*all[a].Partition, *all[b].Partition), cmp.Compare(all[a].Offset, all[b].Offset))
	})
	for len(keys) > 0 {
		results, _, err := topic.Keys(keys[:min(len(keys), keysPerCall)]...).Find(ctx)
		if err != nil {
			return err
		}
		for i, found := range results {
			relocateKey(all, keys[i], found)
		}
		keys = keys[len(results):]
	}
	return nil
}

func relocateKey(all map[string]KeyLocation, key string, found *logv1.KeyResult) {
	if found.GetRecord() == nil {
		delete(all, key)
		return
	}
	all[key] = KeyLocation{found.GetRecord().GetOffset(), found.Partition}
}

// listPartitionKeys is ListKeys for one partition.
func listPartitionKeys(ctx context.Context, topic *client.Topic, prefix []byte, onRecord func()) (map[string]KeyLocation, error) {
	topic, err := topic.Pin(ctx)
	if err != nil {
		return nil, err
	}
	offsets, err := topic.Offsets(ctx)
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
