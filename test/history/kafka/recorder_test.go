package kafka

import (
	"bytes"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/testutil/kafkabatch"
)

// scriptedConn discards requests, and returns its responses byte by byte.
type scriptedConn struct {
	net.Conn
	responses io.Reader
}

func (c scriptedConn) Read(b []byte) (int, error) { return c.responses.Read(b[:1]) }
func (scriptedConn) Write(b []byte) (int, error)  { return len(b), nil }

// recordProduces sends two requests, and responds only to the one with that correlation id.
func recordProduces(t *testing.T, correlation int32) (*History, error) {
	resp := kmsg.ProduceResponse{Version: 9, Topics: []kmsg.ProduceResponseTopic{{Partitions: []kmsg.ProduceResponseTopicPartition{{BaseOffset: 40}}}}}
	header := append(kbin.AppendInt32(nil, correlation), 0)
	r := NewRecorder(1)
	conn := r.Conn(scriptedConn{responses: bytes.NewReader(kbin.AppendBytes(nil, resp.AppendTo(header)))})
	for i, b := range []kafkabatch.Batch{kafkabatch.Of("a", "b").From(7, 1, 3).Compressed(kafkabatch.Snappy), kafkabatch.Of("c")} {
		_, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, kafkabatch.Request("events", b), int32(i)))
		require.NoError(t, err)
	}
	_, err := io.ReadAll(conn)
	require.NoError(t, err)
	return r.Finish()
}

func TestARequestWithoutAResponseIsRecordedToo(t *testing.T) {
	h, err := recordProduces(t, 0)
	require.NoError(t, err)
	got := h.Partitions[0].Produces
	require.Len(t, got, 2)
	require.Equal(t, Produce{Call{Start: got[0].Start, End: got[0].End}, Producer{7, 1}, 3, []string{"a", "b"}, 40}, got[0])
	require.Equal(t, Produce{Call{Start: got[1].Start, Code: NoResponse}, Producer{-1, -1}, -1, []string{"c"}, 0}, got[1])
	require.GreaterOrEqual(t, got[0].End, got[1].Start)
}

func TestResponsesMustKeepTheirOrder(t *testing.T) {
	_, err := recordProduces(t, 1)
	require.ErrorContains(t, err, "out of order")
}
