package client_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestIfNewestDoesNotBringBackAnErasedValue(t *testing.T) {
	t.Parallel()
	c := clustertest.Dial(t, clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 }))
	ctx := testutil.Context(t, 2*time.Minute)
	topic := c.Topic("t")
	_, err := topic.Ensure(ctx, client.TopicSettings{Keys: new(client.KeysHistory)})
	require.NoError(t, err)
	key := topic.Key("ann")
	_, err = key.Append(ctx, "", &logv1.Record{Value: []byte("secret")})
	require.NoError(t, err)
	old, err := key.Get(ctx)
	require.NoError(t, err)
	_, err = topic.Erase(ctx, 0)
	require.NoError(t, err)

	_, err = key.IfNewest(old).Append(ctx, "", old)
	require.Equal(t, apierr.ReasonConflict, apierr.ReasonOf(err))
	_, err = key.Get(ctx)
	require.Equal(t, apierr.ReasonKeyNotFound, apierr.ReasonOf(err))
	many, err := topic.Keys("ann").Get(ctx)
	require.NoError(t, err)
	require.Nil(t, many[0])
	_, err = key.IfExists().Append(ctx, "", old)
	require.Equal(t, apierr.ReasonConflict, apierr.ReasonOf(err))
	_, err = key.IfNewest(nil).Append(ctx, "", &logv1.Record{Value: []byte("new")})
	require.NoError(t, err)
	placeholder, err := topic.Read(ctx, 0)
	require.NoError(t, err)
	require.True(t, client.IsErased(placeholder))

	_, err = key.Append(ctx, "", &logv1.Record{Headers: placeholder.GetHeaders()})
	require.NoError(t, err)
	lookalike, err := key.Get(ctx)
	require.NoError(t, err)
	require.False(t, client.IsErased(lookalike))

	part := key.IfExists().DeletePart()
	part.Condition.NotErased = true
	_, err = c.AppendKeys(ctx, "", part)
	require.ErrorContains(t, err, "not_erased needs an offset")
}
