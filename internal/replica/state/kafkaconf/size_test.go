package kafkaconf_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestMaxMessageBytesLimitsABatchOrARecord(t *testing.T) {
	for settings, want := range map[record.KafkaSettings]kafkaconf.SizeLimits{
		"":                               {SentBatch: -1},
		"max.message.bytes=x\n":          {SentBatch: -1},
		"max.message.bytes=0\n":          {SentBatch: 0},
		"max.message.bytes=1048587\n":    {SentBatch: 1048587},
		"max.message.bytes=1048588\n":    {SentBatch: -1},
		"max.message.bytes=1048589\n":    {SentBatch: -1, LargeRecord: 1048589},
		"max.message.bytes=2147483647\n": {SentBatch: -1, LargeRecord: 8 << 20},
		"flush.ms=1\nmax.message.bytes=1000\nsegment.ms=2\n": {SentBatch: 1000},
	} {
		require.Equal(t, want, kafkaconf.SizeLimitsOf(settings), "%q", settings)
	}
}
