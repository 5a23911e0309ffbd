package replica_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
)

// refusalWithFree lets other programs fill the disks of some nodes.
func (f *fullCluster) refusalWithFree(bytes int64, nodes ...*node) *replica.DiskLowError {
	for range 3 { // packing may free some of the log
		for _, n := range nodes {
			f.setFree(n, bytes)
		}
		time.Sleep(5 * time.Second)
	}
	low := f.put(1, "invoices")
	require.NotNil(f.t, low)
	return low
}

func TestALowDiskNamesOnlyATopicThatHoldsTheMissingBytes(t *testing.T) {
	t.Parallel()
	for _, isLeaderLow := range []bool{true, false} {
		for records, holder := range map[int]string{0: "", 30: "big"} {
			testutil.Bubble(t, func(t *testing.T) {
				f := bootFull(t, 3, replica.Format)
				require.Nil(t, f.put(10, "invoices"))
				for range records {
					require.Nil(t, f.put(16<<10, "big"))
				}
				nodes := f.followers()
				if isLeaderLow {
					nodes = f.up()
				}
				low := f.refusalWithFree(fullReserve/2, nodes...)
				require.Equal(t, holder, low.Holder)
				if holder == "" {
					require.NotRegexp(t, "trim|delete|retention", low.Error())
				} else {
					require.Regexp(t, "enlarge the disk.* lose", low.Error())
				}
			})
		}
	}
}

func TestALowDiskNamesNoEvictedTopic(t *testing.T) {
	t.Parallel()
	withHistory(t, 1, nil, func(t *testing.T, b *bucketCluster) {
		for range 30 {
			b.grow()
		}
		b.awaitSaved()
		require.Empty(t, b.refusalWithFree(fullReserve/2, b.leader()).Holder)
	})
}
