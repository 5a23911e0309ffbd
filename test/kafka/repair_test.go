package kafka_test

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/replica/store/datadir"
)

// The entry exceeds the size that gRPC receives by default.
func TestANodeRepairsALargeBatchFromItsPeers(t *testing.T) {
	c := start(t)
	c.createTopic("large", 1)
	cl := newClient(t, c.broker, kgo.ManualFlushing(), kgo.ProducerBatchMaxBytes(8<<20))
	marker := []byte("the value to corrupt")
	promise := kgo.AbortingFirstErrPromise(cl)
	for range 5 {
		cl.Produce(t.Context(), &kgo.Record{Topic: "large", Value: append(make([]byte, 1e6), marker...)}, promise.Promise())
	}
	require.NoError(t, cl.Flush(t.Context()))
	require.NoError(t, promise.Err())

	node := c.killLeader()
	// find returns the segment that has all five records intact, or "".
	find := func() (name string, data []byte) {
		names, _ := filepath.Glob(filepath.Join(node.Config().DataDir, datadir.Subdir, "log", "*.seg"))
		for _, name := range names {
			if data, _ := os.ReadFile(name); bytes.Count(data, marker) == 5 {
				return name, data
			}
		}
		return "", nil
	}
	name, data := find()
	require.NotEmpty(t, name)
	data[bytes.Index(data, marker)] ^= 1
	require.NoError(t, os.WriteFile(name, data, 0o600))
	require.NoError(t, node.Revive())
	require.Eventually(t, func() bool {
		name, _ := find()
		return name != ""
	}, testTimeout, 100*time.Millisecond)
}
