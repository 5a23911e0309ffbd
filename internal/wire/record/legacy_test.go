package record_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func TestTheDeprecatedAppendKeyRecordAddsOnlyTheOffset(t *testing.T) {
	want := &logv1.Record{Key: []byte("ann"), Value: []byte("100"), Timestamp: 5}
	stored, err := proto.Marshal(want)
	require.NoError(t, err)
	var got logv1.GetKeyResponse
	require.NoError(t, proto.Unmarshal(record.AppendKeyRecord(nil, stored, 7), &got))
	want.Offset = 7
	require.True(t, proto.Equal(want, got.GetRecord()), "got %v", &got)
}
