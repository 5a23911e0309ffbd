package scan

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// timedPartition is a partition with three records, of which the middle one is large. Record n has the append time 10n + first.
type timedPartition struct {
	*fakeTopic
	first int64
}

func (p timedPartition) Stream(_ context.Context, s Span, each func([]byte) error) error {
	for at := s.First; at < s.Next; at++ {
		r := &logv1.Record{Offset: at, AppendTime: int64(10*at) + p.first, Value: zeros[:at%2*1000]}
		response, err := proto.Marshal(&logv1.ConsumeResponse{Record: r})
		if err != nil {
			return err
		}
		if each(response) != nil {
			return context.Canceled
		}
	}
	return nil
}

func TestAMergeHoldsALargeRecordOnlyInItsTurn(t *testing.T) {
	for newest, want := range map[bool]string{false: "[1 2 3 11 12 13 21 22 23]", true: "[23 22 21 13 12 11 3 2 1]"} {
		m := merge{left: 100, share: 300, largeBytes: 500}
		for partition := range uint32(3) {
			s, err := Open(t.Context(), timedPartition{newTopic(0, 3), int64(3 - partition)}, Query{Newest: newest})
			require.NoError(t, err)
			require.NoError(t, m.enqueue(t.Context(), &mergeInput{partition: partition, scan: s}))
		}
		var times []uint64
		require.NoError(t, m.deliver(t.Context(), func(_ uint32, response []byte) error {
			times = append(times, appendTime(response))
			for _, other := range m.inputs {
				for _, held := range other.ahead {
					require.LessOrEqual(t, len(held), m.largeBytes)
				}
			}
			return nil
		}))
		require.Equal(t, want, fmt.Sprint(times))
	}
}
