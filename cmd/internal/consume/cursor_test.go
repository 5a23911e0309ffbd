package consume

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestACursorEndsWhenARewindLeavesNothingToPrint(t *testing.T) {
	cluster := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 })
	connect := &cli.Connect{Address: cluster.Proxy(), Timeout: time.Minute}
	c, err := connect.DialLeader()
	require.NoError(t, err)
	defer c.Close()
	topic := c.Topic("t")
	_, err = topic.Produce(t.Context(), &logv1.Record{Value: []byte("a")})
	require.NoError(t, err)
	p := newCursorPrinter(connect, c, CursorOptions{Consumer: record.Consumer{Topic: "t", Name: "c"}})
	hasWork, err := p.prepare(t.Context())
	require.NoError(t, err)
	require.True(t, hasWork)

	_, err = topic.Cursor("c").Rewind(t.Context(), 1)
	require.NoError(t, err)
	require.NoError(t, p.printAndCommit(t.Context()))
}
