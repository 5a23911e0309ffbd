package backup

import (
	"bytes"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/export"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestABackupSaysWhatTheTombstonesOfACompactedTopicNeed(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	log := clustertest.Dial(t, clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 }))
	topic := log.Topic("t")
	_, err := topic.CreateWith(ctx, client.TopicSettings{Keys: new(client.KeysHistory)})
	require.NoError(t, err)
	for _, r := range []*logv1.Record{{Key: []byte("ann")}, {Key: []byte("ann"), NullValue: true}, {Key: []byte("secret")}} {
		_, err := topic.Produce(ctx, r)
		require.NoError(t, err)
	}
	erasure, err := topic.EraseKey(ctx, []byte("secret"))
	require.NoError(t, err)
	save := func() []byte {
		var file bytes.Buffer
		_, err := Write(ctx, log, &file, Options{To: math.MaxUint64, Timeout: time.Minute, Progress: func(uint64) {}})
		require.NoError(t, err)
		return file.Bytes()
	}
	topics := logv1.NewTopicsClient(log.Conn())
	require.Eventually(t, func() bool {
		purge, err := topics.GetErasure(ctx, &logv1.GetErasureRequest{ErasureId: erasure.ID})
		return err == nil && purge.GetDone()
	}, time.Minute, 10*time.Millisecond)
	require.EqualValues(t, 4, restoreAndExport(t, save(), "t").Topics[0].Clean)

	_, err = topic.Set(ctx, client.TopicSettings{Keys: new(client.KeysNewest)})
	require.NoError(t, err)
	file := save()
	saved, _, err := export.Check(bytes.NewReader(file))
	require.NoError(t, err)
	require.Zero(t, saved.Topics[1].Clean, "the null value has yet to take effect")
	require.True(t, restoreAndExport(t, file, "t").Topics[0].EndsWithErasedKey)
}
