package catalog

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/wire/record"
)

// checkAssignment compares the parser with kmsg, wherever that accepts the bytes.
func checkAssignment(t *testing.T, data []byte) (isWellFormed bool) {
	var got, want []string
	isWellFormed = parseAssignment(data, func(topic string, number int) { got = append(got, record.PartitionName(topic, number)) })
	require.LessOrEqual(t, 4*len(got), len(data))
	var decoded kmsg.ConsumerMemberAssignment
	if decoded.ReadFrom(data) == nil && decoded.Version >= 0 {
		for _, topic := range decoded.Topics {
			for _, number := range topic.Partitions {
				if record.CheckBareTopic(topic.Topic) == nil && 0 <= number && number < record.MaxPartitions {
					want = append(want, record.PartitionName(topic.Topic, int(number)))
				}
			}
		}
		require.True(t, isWellFormed)
		require.Equal(t, want, got)
	}
	return isWellFormed
}

// KF9
func FuzzAssignment(f *testing.F) {
	f.Add([]byte("\x00\x01\x00\x00\x00\x01\x00\x01t\x00\x00\x00\x01\x00\x00\x00\x07\xff\xff\xff\xff"))
	f.Add([]byte("\x00\x00\x7f\xff\xff\xff\x00\x01t\x7f\xff\xff\xff"))
	f.Fuzz(func(t *testing.T, data []byte) { checkAssignment(t, data) })
}

func TestRandomAssignments(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		a := kmsg.ConsumerMemberAssignment{Version: int16(rnd.IntN(6))}
		for i := range rnd.IntN(4) {
			a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: fmt.Sprint("t", i), Partitions: []int32{0, rnd.Int32N(1200) - 100}})
		}
		data := a.AppendTo(nil)
		require.True(t, checkAssignment(t, data))
		const userDataBytes = 4
		require.False(t, checkAssignment(t, data[:rnd.IntN(len(data)-userDataBytes)]))
		data[rnd.IntN(len(data))] = byte(rnd.Uint32())
		checkAssignment(t, data)
	}
}
