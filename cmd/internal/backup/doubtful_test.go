package backup

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/vfs"
)

// K4
func TestARestoreKnowsWhichRecordsAreDoubtful(t *testing.T) {
	ctx := t.Context()
	c := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 })
	log := clustertest.Dial(t, c)
	_, err := log.Topic("t").CreateWith(ctx, client.TopicSettings{Keys: new(client.KeysHistory), Partitions: new(uint32(2))})
	require.NoError(t, err)
	_, err = log.Topic("plain").CreateWith(ctx, client.TopicSettings{Partitions: new(uint32(2))})
	require.NoError(t, err)
	for _, w := range [][2]string{{"t:0", "deleted"}, {"t:0", "k"}, {"t:1", "k"}, {"t:0", "other"}, {"plain:0", "k"}, {"plain:1", "k"}, {"plain:0", "other"}} {
		_, err := log.Topic(w[0]).Produce(ctx, &logv1.Record{Key: []byte(w[1])})
		require.NoError(t, err)
	}
	_, err = log.Topic("t:1").Key("deleted").Delete(ctx, "")
	require.NoError(t, err)
	_, err = log.Topic("t").Queue("q").Ensure(ctx, &logv1.QueueSettings{Unique: new(true)}) // with it, the leader appends no tombstone again
	require.NoError(t, err)
	_, err = log.Topic("t:1").Trim(ctx, 2)
	require.NoError(t, err)
	_, err = log.Topic("plain:1").Trim(ctx, 1)
	require.NoError(t, err)
	_, err = log.Topic("t:1").Produce(ctx, &logv1.Record{Key: []byte("k")})
	require.NoError(t, err)
	_, err = log.Topic("t").Key("k").Delete(ctx, "")
	require.NoError(t, err)

	var backup, exported bytes.Buffer
	_, err = Write(ctx, log, &backup, Options{To: math.MaxUint64, Timeout: time.Minute, Progress: func(uint64) {}})
	require.NoError(t, err)
	c.Nodes()[0].Stop()
	node, err := offline.Open(vfs.OS{}, c.Nodes()[0].Config().DataDir, datadir.Subdir)
	require.NoError(t, err)
	defer node.Close()
	_, err = node.Export(&exported, offline.Selection{To: math.MaxUint64, Uncommitted: true}, nil)
	require.NoError(t, err)
	tombstones := map[string]record.Offset{} // one of them is an echo
	require.NoError(t, node.Entries(0, false, func(e *offline.Entry) error {
		for _, b := range e.Batches {
			if record.TombstoneEnd(b.Records) > 0 {
				tombstones[b.Topic] = b.FirstOffset
			}
		}
		return nil
	}))
	require.Equal(t, map[string]record.Offset{"t": 3, "t:1": 3}, tombstones)
	for name, file := range map[string][]byte{"backup": backup.Bytes(), "export": exported.Bytes()} {
		restored := restoreAndExport(t, file, "t").Topics[0]
		require.EqualValues(t, 2, restored.DoubtfulBefore, name)
		require.EqualValues(t, 1, restored.RevivedBefore, name)
		require.EqualValues(t, 1, restoreAndExport(t, file, "plain").Topics[0].DoubtfulBefore, "%s: the topic may get keys later", name)
	}
}
