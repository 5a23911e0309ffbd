package server_test

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/pkg/vfs"
)

// readWatcher is a file system that calls onRead with the size of each read.
type readWatcher struct {
	vfs.FS
	onRead func(size int)
}

type watchedFile struct {
	vfs.File
	onRead func(size int)
}

func (w readWatcher) watch(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return watchedFile{f, w.onRead}, nil
}

func (w readWatcher) Create(name string) (vfs.File, error) { return w.watch(w.FS.Create(name)) }

func (w readWatcher) Open(name string) (vfs.File, error) { return w.watch(w.FS.Open(name)) }

func (f watchedFile) ReadAt(b []byte, offset int64) (int, error) {
	f.onRead(len(b))
	return f.File.ReadAt(b, offset)
}

// Each call passes the large record without returning it, so nothing but the record itself explains the reservation.
func TestANodeHasReservedMemoryWhenItLoadsALargeRecord(t *testing.T) {
	t.Parallel()
	const size = 3 * mib
	var r *topicRig // set before any large record exists
	var mu sync.Mutex
	var reserved float64 // the most during any large read; guarded by mu
	noteReserved := func(n int) {
		if n >= size {
			mu.Lock()
			defer mu.Unlock()
			reserved = max(reserved, testutil.Sum(t, r.reg, "logd_memory_reserved_bytes", "use", "responses"))
		}
	}
	r = startReplicaRig(t, onlyOrders, func(c *replica.Config) {
		c.FS = readWatcher{c.FS, noteReserved}
		c.CacheBytes = 1 // so that the record comes from its file
	}, func(c *server.Config) { c.MemoryBytes = 256 * mib })
	a := r.appendKafka(t, record.TopicConfig{})
	require.NoError(t, r.real.ChangeKafkaTopic(r.ctx, entry.TopicChange{Op: entry.Update, Name: "orders", KafkaSettings: "max.message.bytes=8388608\n"}))
	require.Equal(t, []any{0}, a.send(a.part("orders:0", 0, &logv1.Record{Key: []byte("k"), Value: make([]byte, size), Timestamp: 5e6})))
	require.Equal(t, []any{1}, a.send(a.part("orders:0", 1, &logv1.Record{Timestamp: 6e6})))
	kafka := nodev1.NewKafkaClient(r.dial(tlsconf.RoleProxy, "p1"))
	reads := &kafkaReadRig{topicRig: r, kafka: kafka, forAlice: metadata.AppendToOutgoingContext(r.ctx, record.MetadataPrincipal, "alice")}
	reservedDuring := func(read func()) int {
		mu.Lock()
		reserved = 0
		mu.Unlock()
		read()
		mu.Lock()
		defer mu.Unlock()
		return int(reserved)
	}

	const capacity = 3 * mib // of the response that reads.fetch offers
	require.GreaterOrEqual(t, reservedDuring(func() {
		require.Greater(t, int(reads.fetch(0, 0, "orders").ok(t).GetNeededCapacity()), size)
	}), capacity+2*size, "Fetch")
	require.GreaterOrEqual(t, reservedDuring(func() {
		require.Equal(t, [2]int64{0, 5}, reads.search(1))
	}), 2*size, "ListOffsets")
	require.GreaterOrEqual(t, reservedDuring(func() {
		_, err := logv1.NewKeysClient(r.dial(tlsconf.RoleClient, "alice")).Get(r.ctx, &logv1.GetKeyRequest{Topic: "orders", Key: []byte("other")})
		require.ErrorContains(t, err, "key not found")
	}), 3*size, "a scan for a key")
}
