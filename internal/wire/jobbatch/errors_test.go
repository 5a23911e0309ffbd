package jobbatch_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/jobbatch"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestAJobsErrorEqualsThatOfACall(t *testing.T) {
	require.NoError(t, jobbatch.Err(nil))
	for _, want := range []error{
		apierr.KeyConflict{Topic: "t", TopicID: 2, Key: "\xff", Exists: true, Offset: 3},
		apierr.AppendOnly{Topic: "t"},
		apierr.BatchGrowth{Topic: "t", PerRecord: 70},
		apierr.Overloaded{RetryAfter: time.Second, Why: "busy"},
	} {
		info, _ := apierr.From(jobbatch.Err(jobbatch.ErrorMessage(want)))
		require.Equal(t, want, info.Err())
	}
	denied := apierr.PermissionDenied{Why: "no"}
	require.ErrorIs(t, jobbatch.Err(jobbatch.ErrorMessage(denied)), denied.GRPCStatus().Err())
}
