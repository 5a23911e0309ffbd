package retention

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

func TestThePartitionsWithMostWaitingBytesGiveWay(t *testing.T) {
	require.EqualValues(t, 100, shareOf(nil, 100))
	require.EqualValues(t, 100, shareOf([]uint64{70, 30}, 100))
	require.EqualValues(t, 45, shareOf([]uint64{80, 10, 60}, 100))
	require.Zero(t, shareOf([]uint64{1}, 0))
}

func TestWaitingBytesAreBoundedOnAnyDisk(t *testing.T) {
	s := newStarts(nil)
	for id := range uint64(1024) {
		s.decided[byCutter][id] = decision{waitingBytes: 1 << 30}
	}
	s.divide(1 << 50)
	require.EqualValues(t, 1<<20, s.share)
}

func TestOnlyTheDiskBoundsAHold(t *testing.T) {
	s := newStarts(nil)
	s.decided[byCutter][1] = decision{waitingBytes: 100 << 30, isHeld: true}
	s.decided[byCutter][2] = decision{waitingBytes: 2 << 30}
	s.divide(1 << 40)
	require.EqualValues(t, int64(256<<30), s.heldShare)
	require.EqualValues(t, 1<<30, s.share)
	s.divide(40 << 30)
	require.EqualValues(t, int64(8<<30), s.heldShare)
}

func TestAShortHoldDoesNotEndALongOne(t *testing.T) {
	var kept keptStarts
	for _, k := range []keptStart{{20, 9}, {30, 5}, {10, 3}, {40, 11}, {40, 12}, {5, 3}} {
		kept = kept.with(k)
	}
	require.Equal(t, keptStarts{{5, 3}, {20, 9}, {40, 12}}, kept)
}

func TestFrequentReportsTakeLittleMemory(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s := newStarts(nil)
		for position := range record.Position(3600) {
			s.note(1, position)
			time.Sleep(time.Second)
			s.sweep()
			require.LessOrEqual(t, len(s.reports[1]), 11)
		}
		time.Sleep(startLifetime + reportStep)
		s.sweep()
		require.Empty(t, s.reports)
	})
}
