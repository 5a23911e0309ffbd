package catalog_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

const largeBytes = 2 << 20

// openWithLargeRecords returns a topic in which each partition has a small record, and later a large one with the key "large<n>".
func openWithLargeRecords(t *testing.T, partitions int) *store {
	s := openStore(t, record.TopicConfig{Partitions: uint32(partitions)})
	for p := range partitions {
		s.putOneIn(p)
	}
	for p := range partitions {
		rec, err := proto.Marshal(&logv1.Record{Key: fmt.Append(nil, "large", p), Value: make([]byte, largeBytes)})
		require.NoError(t, err)
		s.put(p, rec)
	}
	return s
}

func TestAReaderLoadsALargeRecordOnlyInItsTurn(t *testing.T) {
	for _, backward := range []bool{false, true} {
		s := openWithLargeRecords(t, 4)
		want := []string{"0:0 1:0 2:0 3:0", "0:1", "1:1", "2:1", "3:1"}
		if backward {
			want = []string{"3:1", "2:1", "1:1", "0:1", "3:0 2:0 1:0 0:0"}
		}
		for _, move := range []func(){func() {}, s.flush} {
			move()
			r := s.reader(whole(backward))
			for _, page := range want {
				var got string
				allocated := testutil.Allocated(func() { got = s.next(r, 1<<20) })
				require.Equal(t, page, got)
				switch {
				case testutil.Race: // pools drop buffers at random then
				case len(page) > len("0:1"):
					require.Less(t, int(allocated), largeBytes, "the page of small records, backward: %v", backward)
				default:
					// The record is read and copied. A third buffer is new if the collector has just emptied its pool.
					require.Less(t, int(allocated), 4*largeBytes, "the other partitions' records stay unread")
				}
			}
			require.Empty(t, s.next(r, 1<<20))
			position, _, err := s.Records.Locate(s.partition(3), 1)
			require.NoError(t, err)
			require.EqualValues(t, 7, position)
		}
	}
}

func TestAScanForAKeyPassesLargeRecords(t *testing.T) {
	s := openWithLargeRecords(t, 10) // more than one call may scan
	for _, move := range []func(){func() {}, s.flush, s.evict} {
		move()
		found, calls := s.scanNewest(s.Keys.ReadOrScanKeyOfAll, "large0")
		require.Equal(t, []record.Position{10}, found)
		require.Greater(t, calls, 1)
		require.True(t, slices.Equal([]record.Position{0}, s.scanHistory("k", 10)))
	}
}
