package scan

import (
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// scripted returns a source that sends the responses, and then ends with err.
func scripted(err error, responses ...*logv1.ConsumeResponse) WholeSource {
	return func(_ context.Context, _ *logv1.TopicConsumeRequest, each func([]byte) error) error {
		for _, res := range responses {
			encoded, err := proto.Marshal(res)
			if err != nil {
				return err
			}
			if each(encoded) != nil {
				return context.Canceled
			}
		}
		return err
	}
}

func TestAWholeNeverTakesAPartForAll(t *testing.T) {
	start := &logv1.ConsumeResponse{Bookmark: "A0", TopicId: 7, Partitions: 3}
	first := &logv1.ConsumeResponse{Bookmark: "A1", Partition: new(uint32(2)), Record: &logv1.Record{}}
	end := &logv1.ConsumeResponse{Bookmark: "A2", IsEnd: true}
	refusal := apierr.Partitioned{Topic: "t", Partitions: 3}
	revived := apierr.Partitioned{Topic: "t", Partitions: 3, Why: "a key may be deleted"}
	type outcome struct {
		err        error
		records    int
		bookmark   string
		isFinished bool
	}
	for name, test := range map[string]struct {
		source WholeSource
		limit  uint64
		want   outcome
	}{
		"a full page at the end":       {scripted(nil, start, first, end), 1, outcome{records: 1, bookmark: "A2", isFinished: true}},
		"a full page before a record":  {scripted(nil, start, first, first), 1, outcome{records: 1, bookmark: "A1"}},
		"a full page before a refusal": {scripted(revived, start, first), 1, outcome{records: 1, bookmark: "A1"}},
		"a stream without its end":     {scripted(nil, start, first), 0, outcome{err: io.ErrUnexpectedEOF, records: 1, bookmark: "A1"}},
		"a refusal after records":      {scripted(refusal, start, first), 0, outcome{err: refusal, records: 1, bookmark: "A1"}},
		"a refusal with a cause":       {scripted(revived), 0, outcome{err: revived}},
	} {
		whole := Whole{Source: test.source}
		var got outcome
		got.err = whole.Read(t.Context(), Page{Records: test.limit}, func(partition uint32, _ []byte) error {
			require.EqualValues(t, 2, partition, name)
			got.records++
			return nil
		})
		got.bookmark = whole.Bookmark
		got.isFinished = whole.IsFinished
		require.Equal(t, test.want, got, name)
	}
}

func TestAWholeReportsAFailureAtTheRecordThatFillsItsPage(t *testing.T) {
	whole := Whole{Source: scripted(nil, &logv1.ConsumeResponse{Bookmark: "A1", Record: &logv1.Record{}})}
	err := whole.Read(t.Context(), Page{ScanBytes: 1}, func(uint32, []byte) error { return io.ErrShortWrite })
	require.ErrorIs(t, err, io.ErrShortWrite)
}
