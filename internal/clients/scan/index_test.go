package scan

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// scriptedIndex gives its errors and pages in turn.
type scriptedIndex struct {
	*fakeTopic
	script []any
}

func (x *scriptedIndex) ReadKey(context.Context, *logv1.ReadKeyRangeRequest) ([]byte, error) {
	next := x.script[0]
	x.script = x.script[1:]
	if err, ok := next.(error); ok {
		return nil, err
	}
	return proto.Marshal(next.(proto.Message))
}

func TestStreamsContinueWhereTheIndexFails(t *testing.T) {
	page := func(at, clean uint64) any {
		return &logv1.ReadKeyResponse{Records: []*logv1.Record{{Offset: at, Key: []byte("k")}}, More: true, Next: at + 1, CleanOffset: clean}
	}
	deleted := apierr.OutOfRange{Lowest: 50, Next: 100}
	for _, failure := range []error{deleted, apierr.NotRead{}} {
		// Retention may move the start before the first page, and not after it.
		x := &scriptedIndex{newTopic(0, 100), []any{apierr.OutOfRange{Lowest: 10, Next: 100}, page(20, 5), page(30, 9), failure}}
		x.before = func(offset uint64) error {
			require.EqualValues(t, 31, offset)
			return deleted
		}
		s, err := Open(t.Context(), x, Query{Filter: Filter{Key: "k"}})
		require.NoError(t, err)
		got, err := read(t, s, Page{})
		require.Equal(t, deleted, err)
		require.Equal(t, []uint64{20, 30}, got)
		require.EqualValues(t, 5, *x.sentClean)
	}
}
