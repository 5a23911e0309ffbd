package erasure

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/erase"
)

func TestTheWaitForABucketFollowsItsDeleteDelay(t *testing.T) {
	for reason, want := range map[string]time.Duration{
		"keeps the old objects for 168h0m0s (delete_delay) after the next restore point": 14 * 24 * time.Hour,
		"keeps the old objects for 10m0s (delete_delay) after the next restore point":    2 * time.Hour,
		"cannot be cleaned: access denied":                                               2 * time.Hour,
	} {
		require.Equal(t, want, (&Cluster{Pending: []PendingMember{{erase.Bucket, reason}}}).bucketWaitTimeout(), reason)
	}
}
