package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

func TestLogAppendTimeIsCopied(t *testing.T) {
	_, a, b := twoSites(t)
	a.produce("events", 1)
	mirrorOnce(a, b)
	a.alterKafka("events", "message.timestamp.type", "LogAppendTime")
	a.produce("events", 1)

	require.Empty(t, mirrorOnce(a, b).Problems)
	require.NoError(t, checkEqual(a, b, "events"))
	require.Equal(t, record.AppendTimeSetting, b.copyOf("events").GetKafkaSettings())
}
