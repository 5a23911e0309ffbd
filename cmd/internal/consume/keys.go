package consume

import (
	"bytes"
	"context"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// ListKeys reads a whole topic, and returns the offset of the newest record of each existing key that has the prefix. It calls
// onRecord for each record that it reads.
func ListKeys(ctx context.Context, topic *client.Topic, prefix []byte, onRecord func()) (map[string]uint64, error) {
	topic, err := topic.Pin(ctx)
	if err != nil {
		return nil, err
	}
	offsets, err := topic.Offsets(ctx)
	if err != nil {
		return nil, err
	}
	newest := map[string]uint64{}
	note := func(r *logv1.Record) error {
		onRecord()
		if key := r.GetKey(); r.GetTombstone() {
			delete(newest, string(key))
		} else if len(key) > 0 && bytes.HasPrefix(key, prefix) {
			newest[string(key)] = r.GetOffset()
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
