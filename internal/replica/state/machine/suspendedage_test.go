package machine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

func TestOnlyTheSuspendedAgeOfAnAppendOnlyTopicCanBeShortened(t *testing.T) {
	const longestSettable = 100 * 365 * 24 * time.Hour
	d := newAudit(t, record.TopicConfig{AppendOnly: true, RetainAge: SuspendedAppendOnlyAge})
	setAge := func(age time.Duration) Verdict {
		return d.applyChange(auditUpdate(record.TopicConfig{RetainAge: age}, 0))
	}
	require.Equal(t, Accepted, setAge(time.Hour))
	require.Zero(t, d.audit().AppendOnlyFrom)
	require.Equal(t, Accepted, setAge(longestSettable))
	require.Equal(t, AppendOnly, setAge(time.Hour))
}
