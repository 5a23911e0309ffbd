package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestLogAppendTimeIsCopiedOrStopsItsTopic(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.produce("events", 1)
	a.produce("plain", 1)
	m := newMirror(a, b)
	seeInFormat(&m.target, entry.FormatExtended)
	require.NoError(t, m.run(ctx, &task{isCatchUp: true}))
	request := &nodev1.ReadRequest{ClusterId: m.source.id, Patterns: []string{"events"}, WithJobs: true, Format: entry.FormatExtended}
	released := must(nodev1.NewMirrorClient(a.Conn()).Read(ctx, request))
	must(released.Recv())

	a.alterKafka("events", "message.timestamp.type", "LogAppendTime")
	a.produce("events", 1)
	a.produce("plain", 1)
	_, err := released.Recv()
	require.ErrorContains(t, err, `topic "events" has message.timestamp.type=LogAppendTime`)
	stop, _ := background(t, m.Follow)
	awaitEqual(a, b, "plain")
	awaitState(t, m, "events", Refused)
	require.NoError(t, stop())
	require.Contains(t, m.Last().Problems, `topic "events": message.timestamp.type=LogAppendTime needs format 5: `+upgradeAdvice)

	require.Empty(t, mirrorOnce(a, b).Problems)
	require.NoError(t, checkEqual(a, b, "events"))
	require.Equal(t, record.AppendTimeSetting, b.copyOf("events").GetKafkaSettings())
}
