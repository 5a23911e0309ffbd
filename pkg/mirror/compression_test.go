package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/apiconf"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func TestCompressionIsCopied(t *testing.T) {
	ctx, a, b := twoSites(t)
	events := a.Topic("events")
	must(events.CreateWith(ctx, client.TopicSettings{Compression: new(client.Zstd)}))
	must(events.Produce(ctx, &logv1.Record{Value: make([]byte, 64<<10)}))
	require.Empty(t, mirrorOnce(a, b).Problems)
	require.NoError(t, checkEqual(a, b, "events"))
	require.EqualValues(t, record.Zstd, apiconf.FromNode(b.copyOf("events")).Compression)

	a.alterKafka("events", "compression.type", "producer")
	mirrorOnce(a, b)
	require.Zero(t, apiconf.FromNode(b.copyOf("events")).Compression)
}
