package joberr_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/joberr"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestAJobsErrorEqualsThatOfACall(t *testing.T) {
	require.NoError(t, joberr.Err(nil))
	for _, want := range []error{
		apierr.KeyConflict{Topic: "t", TopicID: 2, Key: "\xff", Exists: true, Offset: 3},
		apierr.AppendOnly{Topic: "t"},
		apierr.BatchGrowth{Topic: "t", PerRecord: 70},
		apierr.Overloaded{RetryAfter: time.Second, Why: "busy"},
	} {
		info, _ := apierr.From(joberr.Err(joberr.Message(want)))
		require.Equal(t, want, info.Err())
	}
	denied := apierr.PermissionDenied{Why: "no"}
	require.ErrorIs(t, joberr.Err(joberr.Message(denied)), denied.GRPCStatus().Err())
}
