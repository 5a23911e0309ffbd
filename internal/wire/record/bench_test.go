package record_test

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// BenchmarkStoreBatch measures how a node stores a proxy's batch of 100 records.
func BenchmarkStoreBatch(b *testing.B) {
	for name, r := range map[string]*logv1.Record{
		"as it came":  {Value: make([]byte, 100), Timestamp: 1},
		"unstamped":   {Value: make([]byte, 100)},
		"with offset": {Value: make([]byte, 100), Timestamp: 1, Offset: 7},
	} {
		b.Run(name, func(b *testing.B) {
			rec, err := proto.Marshal(r)
			require.NoError(b, err)
			records := bytes.Repeat(protowire.AppendBytes(nil, rec), 100)
			b.ReportAllocs()
			for b.Loop() {
				_, err := record.StoreBatch(records, 100, 1<<20, 5)
				require.NoError(b, err)
			}
		})
	}
}

// BenchmarkStore measures how a node stores a client's record.
func BenchmarkStore(b *testing.B) {
	req, err := proto.Marshal(&logv1.ProduceRequest{Record: &logv1.Record{Value: make([]byte, 100), Headers: []*logv1.Header{{Key: "k"}}}})
	require.NoError(b, err)
	b.ReportAllocs()
	for b.Loop() {
		rec, err := record.OfRequest(req)
		require.NoError(b, err)
		_, err = record.Store(rec, 1<<20, 5)
		require.NoError(b, err)
	}
}
