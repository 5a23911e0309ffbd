package produce

import (
	"testing"

	"github.com/stretchr/testify/require"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/record"
)

// Nodes without topics must get the bytes that they know.
func TestLegacyBatchesKeepTheirBytes(t *testing.T) {
	const id = "0123456789abcdef"
	const head = "\x0a\x10" + id + "\x10\x03\x18\x07"
	for k, c := range map[kind]struct {
		ops  []*op
		want string
	}{
		plain: {[]*op{{rec: []byte("ab")}, {}, {rec: []byte("c")}}, head + "\x20\x03\x2a\x06\x02ab\x00\x01c"},
		keyed: {[]*op{{rec: []byte("ab"), keyed: true, key: record.Key([]byte(id))}}, head + "\x20\x01\x32\x10" + id + "\x2a\x03\x02ab"},
	} {
		a := newManualAppender(t, Config{})
		a.kind, a.producer, a.epoch, a.seq = k, [16]byte([]byte(id)), 3, 7
		for _, o := range c.ops {
			o.topic = record.DefaultTopic
			require.NoError(t, a.enqueue(o, nil))
		}
		a.sendBatch()
		require.Equal(t, c.want, string(a.inflight[0].message().Data.Materialize()))
	}
}

func TestALegacyResponseAcknowledgesTheOnlyPart(t *testing.T) {
	for sent, want := range map[uint64]record.Position{0: 12, 50: 50} {
		a := newManualAppender(t, Config{})
		a.enqueueRecords(t, nil, nil, 2)
		a.sendBatch()
		ops := a.inflight[0].ops
		require.ErrorIs(t, a.acknowledge(&nodev1.AppendResponse{Count: 2, Parts: []*nodev1.PartResult{{}}}, "a"), errProtocol)
		require.NoError(t, a.acknowledge(&nodev1.AppendResponse{Count: 2, FirstOffset: 10, Position: sent}, "a"))
		for i, o := range ops {
			require.EqualValues(t, 10+i, o.offset)
			require.Equal(t, want, o.position)
		}
	}
}
