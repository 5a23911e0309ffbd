package backup

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestVersion5SavesCompressionAndOlderOnesGoOnWithoutIt(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	log := clustertest.Dial(t, clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Heartbeat = 0
	}))
	_, err := log.Topic("events").CreateWith(ctx, client.TopicSettings{Compression: new(client.Zstd)})
	require.NoError(t, err)

	for _, version := range []uint32{0, export.VersionJobs, export.VersionExtended} {
		_, err = nodev1.NewNodeClient(log.Conn()).PlanBackup(ctx, &nodev1.PlanBackupRequest{ExportVersion: version})
		require.NoError(t, err, version)
	}

	var file bytes.Buffer
	_, err = Write(ctx, log, &file, Options{Topic: "events", To: math.MaxUint64, Timeout: time.Minute, Progress: func(uint64) {}})
	require.NoError(t, err)
	restored := restoreAndExport(t, file.Bytes(), "events")
	require.Equal(t, record.Zstd, restored.Topics[0].Config.Compression)
	require.Equal(t, entry.Format5, restored.Format())
}
