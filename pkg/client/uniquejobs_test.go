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
		_, err = queue.Rewind(ctx, 1) // the queue forgets the dead job
		require.NoError(t, err)
		_, err = topic.Key("doc").Delete(ctx, "")
		require.NoError(t, err)
		var leftOut []client.LeftOutLetter
		for range 2 {
			sent, err := queue.RedriveDead(ctx, client.RedriveOptions{LeftOut: func(l client.LeftOutLetter) { leftOut = append(leftOut, l) }})
			require.NoError(t, err)
			require.Zero(t, sent)
		}
		require.Equal(t, []client.LeftOutLetter{{Topic: "customers.dead", Offset: 0, Why: "its key was deleted"}}, leftOut)
		_, err = topic.Key("doc").IfAbsent().Append(ctx, "", &logv1.Record{})
		require.NoError(t, err)
	})

	for policy, want := range map[client.DoubtPolicy]client.Redriven{client.SendInDoubt: {Appended: 1}, client.SkipInDoubt: {}} {
		t.Run("in doubt, "+string(policy), func(t *testing.T) {
			topic, receipt := start(t, "doubt-"+string(policy))
			queue := topic.Queue("q")
			_, err := queue.GiveUp(ctx, "bad", receipt)
			require.NoError(t, err)
			_, err = queue.Rewind(ctx, 1)
			require.NoError(t, err)
			_, err = topic.Key("other").Delete(ctx, "")
			require.NoError(t, err)
			_, err = topic.Trim(ctx, 2) // nothing shows any more whose tombstone it was
			require.NoError(t, err)
			for range 2 {
				_, err = queue.RedriveDead(ctx, client.RedriveOptions{})
				require.ErrorContains(t, err, "-in-doubt send", "the refusal does not pass the letter")
			}

			var leftOut uint64
			opt := client.RedriveOptions{InDoubt: policy, LeftOut: func(client.LeftOutLetter) { leftOut++ }}
			sent, err := queue.RedriveDead(ctx, opt)
			require.NoError(t, err)
			require.Equal(t, want, sent)
			require.Equal(t, 1-want.Appended, leftOut)
			jobs, err := queue.Receive(ctx, client.ReceiveOptions{})
			require.NoError(t, err)
			require.Len(t, jobs, int(want.Appended))

			sent, err = queue.RedriveDead(ctx, client.RedriveOptions{})
			require.NoError(t, err)
			require.Zero(t, sent)
		})
	}
}
