package backup

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestABackupSavesCompression(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	log := clustertest.Dial(t, clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Heartbeat = 0
	}))
	_, err := log.Topic("events").CreateWith(ctx, client.TopicSettings{Compression: new(client.Zstd)})
	require.NoError(t, err)

	var file bytes.Buffer
	_, err = Write(ctx, log, &file, Options{Topic: "events", To: math.MaxUint64, Timeout: time.Minute, Progress: func(uint64) {}})
	require.NoError(t, err)
	restored := restoreAndExport(t, file.Bytes(), "events")
	require.Equal(t, record.Zstd, restored.Topics[0].Config.Compression)
}
