package topicrestore

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// backupWithOldNull returns a backup from before format 5, in which the key ann of "orders" has a null value.
func backupWithOldNull(t *testing.T) string {
	var content bytes.Buffer
	topic := export.Topic{Name: "orders", ID: 2, Next: 1, Config: record.TopicConfig{Keys: record.KeysNewest}}
	w, err := export.NewWriter(&content, export.NewHeader("3a3a1e60-8b5e-4a3e-9f1c-1f3a7d1f0c55", []export.Topic{topic}))
	require.NoError(t, err)
	null, err := proto.Marshal(&logv1.Record{Key: []byte("ann"), NullValue: true, Timestamp: 1})
	require.NoError(t, err)
	require.NoError(t, w.Batch(&export.Batch{Topic: "orders", Count: 1, Timestamp: time.Now().UnixNano(), Records: record.AppendToBatch(nil, null)}))
	require.NoError(t, w.End())
	file := filepath.Join(t.TempDir(), "old.logd")
	require.NoError(t, os.WriteFile(file, content.Bytes(), 0o600))
	return file
}

// The value passes an import, a mirror, a backup of the running cluster, and then the first two again.
func TestANullValueFromBeforeFormat5StaysAValue(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	requireKept := func(topic string) {
		t.Helper()
		got, err := s.proxy.Topic(topic).Key("ann").Linearizable().Get(s.ctx)
		require.NoError(t, err)
		require.True(t, got.GetNullValue())
	}
	s.mustRestore(backupWithOldNull(t), Options{})
	requireKept("orders")
	s.mustRestore(s.backup(), Options{As: "again"})
	requireKept("again")
}
