package apierr_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/apierr"
)

func TestErrorsOfKeysSurviveTheWire(t *testing.T) {
	for sent, want := range map[error]string{
		apierr.KeyConflict{Topic: "a", TopicID: 2, Key: "\xff\x00\n"}: "FailedPrecondition CONFLICT",
		apierr.KeyConflict{Topic: "a", Key: "k", Exists: true}:        "FailedPrecondition CONFLICT",
		apierr.KeyNotFound{Topic: "a"}:                                "NotFound KEY_NOT_FOUND",
		apierr.KeysDisabled{Topic: "a"}:                               "FailedPrecondition KEYS_DISABLED",
		apierr.KeysDisabled{Topic: "a", IsMissing: true}:              "FailedPrecondition KEYS_DISABLED",
		apierr.Compacted{Topic: "a", Offset: 1, Next: 5}:              "NotFound COMPACTED",
		apierr.TombstonesMissed{Topic: "a", IsRestored: true}:         "FailedPrecondition TOMBSTONES_MISSED",
		apierr.TombstonesMissed{Topic: "a", Offset: 1}:                "FailedPrecondition TOMBSTONES_MISSED",
		apierr.NotSent{Why: "indexing"}:                               "Unavailable NOT_SENT",
	} {
		info, _ := apierr.From(overWire(t, sent))
		require.Equal(t, want, info.Code.String()+" "+string(info.Reason))
		require.Equal(t, sent, info.Err())
		require.NotContains(t, info.Message, "\n")
	}
}

func TestAConflictOnALongKeyFitsIntoHeaders(t *testing.T) {
	key := strings.Repeat("\xff", 1<<20)
	info, _ := apierr.From(overWire(t, apierr.KeyConflict{Key: key}))
	require.Equal(t, apierr.KeyConflict{Key: key[:256]}, info.Err())
	require.Less(t, len(info.Message), 400)
}
