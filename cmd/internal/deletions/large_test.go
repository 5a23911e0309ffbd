package deletions

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// produceLarge appends the smallest value that makes a record large, since each check reads all records.
func (w *world) produceLarge(t *topic, key string) {
	r := &logv1.Record{Key: []byte(key), Value: make([]byte, record.MaxProduceBatch)}
	copy(r.Value, rand.Text())
	now := time.Now()
	w.call("Produce", fmt.Sprintf("%s at %d: a large value for %s", t.name, t.next(), key), func(ctx context.Context, cl *client.Client) error {
		return appendKafka(ctx, cl, t, []*logv1.Record{r})
	}, func() {
		w.counts["large record"]++
		t.append(&item{batch: t.next(), key: key, value: r.Value, appendedAt: now})
	})
}

// largeRecords lets each kind of deletion meet a large record between small ones. It is no story, because the random steps of
// those would read the large records hundreds of times.
func largeRecords(w *world) {
	w.createTopics("files", 1, pairs{"max.message.bytes": "2097152", cleanupPolicy: "compact", tombstoneMs: "5000"})
	require.Contains(w.t, w.topics, "files")
	t := w.topics["files"]
	for _, key := range keys {
		w.produceLarge(t, key)
		w.produceKafka(t, withValue("small "+key))
	}
	w.rewindCursor(t, "one", 0)
	w.readCursor(t, "one")
	w.pack(t)
	w.produceLarge(t, keys[0])
	w.produceKafka(t, withNullValue(keys[1]))
	w.eraseKey(t, keys[2])
	w.sleep(18 * time.Second)
	w.elect()
	w.alterConfigs(t, pairs{cleanupPolicy: "delete"}, false)
	w.produceLarge(t, keys[1])
	w.deleteRecords(t, int64(t.next()-1))
	w.alterConfigs(t, pairs{retentionMs: "9001"}, false)
	w.sleep(time.Minute)
	w.deleteTopics(t)
}
