package produce

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Every record that the proxy takes can be decoded by clients.
func FuzzRecordOfRequest(f *testing.F) {
	b, err := proto.Marshal(&logv1.ProduceRequest{Record: &logv1.Record{Value: []byte("v"), Headers: []*logv1.Header{{Key: "h"}}, Timestamp: 4}})
	require.NoError(f, err)
	f.Add(b)
	f.Add(append(b, b...))
	f.Fuzz(func(t *testing.T, b []byte) {
		rec, err := recordOf(b, 1<<16)
		if err != nil {
			return
		}
		var r, back logv1.Record
		require.NoError(t, proto.Unmarshal(rec, &r))
		var m logv1.ProduceRequest
		// A request may carry its record in several pieces. The joined pieces may be valid although one piece alone is
		// not, and then the request does not decode.
		if proto.Unmarshal(b, &m) == nil && m.GetRecord() != nil {
			require.True(t, proto.Equal(m.GetRecord(), &r))
		}
		// The response to a consumer adds the offset, and leaves the rest of the record unchanged.
		out := record.AppendConsumeResponse(nil, rec, 77)
		require.Len(t, out, record.ConsumeResponseSize(len(rec), 77))
		var c logv1.ConsumeResponse
		require.NoError(t, proto.Unmarshal(out, &c))
		proto.Merge(&back, &r)
		back.Offset = 77
		require.True(t, proto.Equal(&back, c.GetRecord()))
	})
}
