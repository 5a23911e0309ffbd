package client_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestOldJobsLeaveTheirKeysAlone(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 })
	c, err := client.Dial(cluster.Proxy(), nil)
	require.NoError(t, err)
	defer c.Close()
	ctx := t.Context()
	// start returns a topic in which a worker has the job "v1" of the key "doc", and that job's receipt.
	start := func(t *testing.T, name string) (*client.Topic, string) {
		topic := c.Topic(name)
		_, err := topic.Ensure(ctx, client.TopicSettings{Keys: new(logv1.KeyMode_KEY_MODE_HISTORY)})
		require.NoError(t, err)
		_, err = topic.Key("doc").IfAbsent().Append(ctx, "", &logv1.Record{Value: []byte("v1")})
		require.NoError(t, err)
		got, err := topic.Queue("q").Receive(ctx, client.ReceiveOptions{})
		require.NoError(t, err)
		require.Len(t, got, 1)
		return topic, got[0].GetReceipt()
	}

	t.Run("finishing", func(t *testing.T) {
		topic, receipt := start(t, "index")
		key := topic.Key("doc")
		newer, err := key.Append(ctx, "", &logv1.Record{Value: []byte("v2")})
		require.NoError(t, err)
		offsets, err := c.AppendKeysDone(ctx, "", receipt, key.DeletePart())
		require.NoError(t, err)
		require.Equal(t, []uint64{newer}, offsets)
		_, err = key.IfAbsent().Append(ctx, "", &logv1.Record{})
		require.Equal(t, apierr.ReasonConflict, apierr.ReasonOf(err), "the newer job has the key")

		got, err := topic.Queue("q").Receive(ctx, client.ReceiveOptions{Max: 9})
		require.NoError(t, err)
		require.Len(t, got, 1)
		_, err = c.AppendKeysDone(ctx, "", got[0].GetReceipt(), key.DeletePart())
		require.NoError(t, err)
		_, err = key.IfAbsent().Append(ctx, "", &logv1.Record{})
		require.NoError(t, err)
	})

	t.Run("redriving", func(t *testing.T) {
		topic, receipt := start(t, "customers")
		queue := topic.Queue("q")
		_, err := queue.GiveUp(ctx, "bad", receipt)
		require.NoError(t, err)
		_, err = topic.Key("doc").Append(ctx, "", &logv1.Record{Value: []byte("v2")})
		require.NoError(t, err)
		sent, err := queue.RedriveDead(ctx, client.RedriveOptions{})
		require.NoError(t, err)
		require.EqualValues(t, 1, sent.Total())
		found, err := topic.Key("doc").Find(ctx)
		require.NoError(t, err)
		require.Equal(t, "v2", string(found.GetRecord().GetValue()))
	})

	t.Run("with another queue", func(t *testing.T) {
		topic, receipt := start(t, "signups")
		_, err := topic.Queue("crm").Ensure(ctx, nil)
		require.NoError(t, err)
		_, err = c.AppendKeysDone(ctx, "", receipt, topic.Key("doc").DeletePart())
		require.Equal(t, apierr.ReasonInvalid, apierr.ReasonOf(err))
		require.ErrorContains(t, err, `queue "crm"`)
		job, err := topic.Queue("q").Job(ctx, 0)
		require.NoError(t, err)
		require.Equal(t, logv1.JobState_JOB_STATE_FINISHED, job.GetState())
		_, err = topic.Key("doc").Find(ctx)
		require.NoError(t, err)
	})
}
