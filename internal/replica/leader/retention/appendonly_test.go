package retention_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/leader/retention"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestAnAppendOnlyBlockPausesAllButTheTopicsOwnAge(t *testing.T) {
	for current, want := range map[record.TopicConfig]bool{
		{}:                         true,
		{RetainSize: 1 << 20}:      true,
		{Keys: record.KeysNewest}:  true,
		{Keys: record.KeysHistory}: false,
		{RetainAge: time.Hour}:     false,
		{AppendOnly: true}:         false,
	} {
		require.Equal(t, want, retention.KeepsMore(record.TopicConfig{AppendOnly: true}, current), current)
	}
}
