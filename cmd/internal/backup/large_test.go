package backup

import (
	"bytes"
	"errors"
	"io"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/testutil/largetest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestABackupSavesALargeRecord(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Heartbeat = 0
		o.Kafka = []string{"127.0.0.1:0"}
	})
	log := clustertest.Dial(t, c)
	node := source{node: nodev1.NewNodeClient(log.Conn()), timeout: time.Minute}
	countBatches := func(plan *nodev1.BackupPlan) (n int, _ error) {
		stream, err := node.fetch(ctx, plan)
		for err == nil {
			var resp *nodev1.FetchBackupResponse
			resp, err = stream.Recv()
			n += len(resp.GetBatches())
		}
		if errors.Is(err, io.EOF) {
			return n, nil
		}
		return n, err
	}
	for _, topic := range []string{"files", "plain"} {
		_, err := log.Topic(topic).Produce(ctx, &logv1.Record{Value: []byte("small")})
		require.NoError(t, err)
	}

	begun, err := node.plan(ctx, "")
	require.NoError(t, err)
	largetest.Write(t, c.Kafka(), &kgo.Record{Topic: "files", Value: largetest.Value(largetest.MaxValue)})
	n, err := countBatches(begun)
	require.NoError(t, err)
	require.Equal(t, 2, n, "a record that arrives during a backup is no part of it")

	save := func(topic string) (export.Header, []byte) {
		var file bytes.Buffer
		_, err := Write(ctx, log, &file, Options{Topic: topic, To: math.MaxUint64, Timeout: time.Minute, Progress: func(uint64) {}})
		require.NoError(t, err)
		h, _, err := export.Check(bytes.NewReader(file.Bytes()))
		require.NoError(t, err)
		return h, file.Bytes()
	}
	largetest.SetLimit(t, c.Kafka(), "files", 1000) // an import ignores it
	saved, file := save("files")
	require.Greater(t, len(file), largetest.MaxValue)
	require.Equal(t, saved.Topics, restoreAndExport(t, file, "files").Topics)
}
