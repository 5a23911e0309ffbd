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
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil/largetest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestOnlyABackupWithALargeRecordNeedsVersion5(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Heartbeat = 0
		o.Kafka = []string{"127.0.0.1:0"}
	})
	log := clustertest.Dial(t, c)
	node := nodev1.NewNodeClient(log.Conn())
	planAsReleased := func(topic string) (*nodev1.BackupPlan, error) {
		return node.PlanBackup(ctx, &nodev1.PlanBackupRequest{Topic: topic, ExportVersion: export.VersionExtended})
	}
	countBatches := func(plan *nodev1.BackupPlan) (n int, _ error) {
		stream, err := node.FetchBackup(ctx, &nodev1.FetchBackupRequest{Plan: plan})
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

	begun, err := planAsReleased("")
	require.NoError(t, err)
	largetest.Write(t, c.Kafka(), &kgo.Record{Topic: "files", Value: largetest.Value(largetest.MaxValue)})
	n, err := countBatches(begun)
	require.NoError(t, err)
	require.Equal(t, 2, n, "a record that arrives during a backup is no part of it")

	_, err = planAsReleased("")
	require.ErrorContains(t, err, `cannot save topic "files", which uses a record above 1 MiB: use a logd of the nodes' version`)
	_, err = planAsReleased("plain")
	require.NoError(t, err)

	unannounced, err := node.PlanBackup(ctx, &nodev1.PlanBackupRequest{ExportVersion: export.VersionLarge})
	require.NoError(t, err)
	for _, topic := range unannounced.GetTopics() {
		topic.LargestPart = 0
	}
	_, err = countBatches(unannounced)
	require.ErrorContains(t, err, `offset 1 of topic "files"`)
	require.ErrorContains(t, err, "upgrade")

	save := func(topic string) (export.Header, []byte) {
		var file bytes.Buffer
		_, err := Write(ctx, log, &file, Options{Topic: topic, To: math.MaxUint64, Timeout: time.Minute, Progress: func(uint64) {}})
		require.NoError(t, err)
		h, _, err := export.Check(bytes.NewReader(file.Bytes()))
		require.NoError(t, err)
		return h, file.Bytes()
	}
	plain, _ := save("plain")
	require.Equal(t, entry.FormatTables, plain.Format())

	largetest.SetLimit(t, c.Kafka(), "files", 1000) // an import ignores it
	saved, file := save("files")
	require.Equal(t, entry.Format5, saved.Format())
	require.Greater(t, len(file), largetest.MaxValue)
	require.Equal(t, saved.Topics, restoreAndExport(t, file, "files").Topics)
}
