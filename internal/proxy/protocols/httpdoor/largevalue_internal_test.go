package httpdoor

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// requireSameLine compares the line that is written in pieces with that of the plain decoder and encoder.
func requireSameLine(t *testing.T, encodedRecord []byte) {
	var want, got bytes.Buffer
	message := protowire.AppendBytes(protowire.AppendTag(nil, recordField, protowire.BytesType), encodedRecord)
	err := new(exchangeMemory).withRecord(t.Context(), message, func(r *logv1.Record) error { return asStrings.writeRecord(&got, r) })
	var r logv1.Record
	if proto.Unmarshal(encodedRecord, &r) != nil {
		require.Error(t, err)
		return
	}
	require.NoError(t, err)
	require.NoError(t, writeJSON(&want, asStrings.recordToJSON(&r)))
	half := valueForm{preview: new(uint64(len(r.GetValue()) / 2))}
	require.NoError(t, writeJSON(&want, half.recordToJSON(&r)))
	require.NoError(t, half.writeRecord(&got, &r))
	require.True(t, utf8.Valid(half.shown(r.GetValue())) || !utf8.Valid(r.GetValue()), "text stays text")
	require.Equal(t, want.String(), got.String())
}

func TestLargeValuesGiveTheSameLines(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	parts := []string{"a", "\"", "\x00", "<", "é", "€", "\u2028", "😀", "\xff"}
	for i := range 200 {
		r := &logv1.Record{Offset: uint64(i), Key: []byte("k"), Headers: []*logv1.Header{{Key: "value"}}}
		for size := random.IntN(6 * pieceBytes); len(r.Value) < size; {
			r.Value = append(r.Value, parts[random.IntN(len(parts)-i%2)]...)
		}
		encoded, err := proto.Marshal(r)
		require.NoError(t, err)
		requireSameLine(t, encoded)
	}
}

func FuzzRecordLine(f *testing.F) {
	f.Add([]byte{})
	f.Add([]byte("\x0a\x01a\x0a\x01b"))
	f.Add([]byte("\x0a\x05a"))
	f.Fuzz(requireSameLine)
}

func TestManyHeadersCostMoreThanTheirBytes(t *testing.T) {
	resp := &logv1.ReceiveResponse{Deliveries: []*logv1.Delivery{{Record: &logv1.Record{Headers: slices.Repeat([]*logv1.Header{{}}, 1000)}}}}
	message, err := proto.Marshal(resp)
	require.NoError(t, err)
	var m exchangeMemory
	require.NoError(t, m.decodeResponse(t.Context(), message, resp))
	require.Equal(t, 1002*256, m.encoding.Size())
}
