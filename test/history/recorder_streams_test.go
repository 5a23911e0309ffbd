package history_test

import (
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/history"
)

// scriptedConn is a connection and its one stream, which gives the answers and then fails.
type scriptedConn struct {
	grpc.ClientConnInterface
	failingStream
	answers []proto.Message
}

func (c *scriptedConn) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return c, nil
}

func (c *scriptedConn) RecvMsg(m any) error {
	if len(c.answers) == 0 {
		return c.err
	}
	proto.Merge(m.(proto.Message), c.answers[0])
	c.answers = c.answers[1:]
	return nil
}

func scriptedClient(r *history.Recorder, end error, answers ...proto.Message) logv1.TopicsClient {
	conn := &scriptedConn{failingStream: failingStream{err: end}, answers: answers}
	return logv1.NewTopicsClient(r.Conn(conn, history.Caller{Name: "client"}))
}

// letterRecords returns a record for each letter, from offset 0 on.
func letterRecords(letters string) []*logv1.Record {
	records := make([]*logv1.Record, len(letters))
	for i := range records {
		records[i] = &logv1.Record{Offset: uint64(i), Value: []byte{letters[i]}}
	}
	return records
}

func receiveUntilError[T any](receive func() (T, error)) error {
	for {
		if _, err := receive(); err != nil {
			return err
		}
	}
}

// The stream sends ab, cd, ef and gh, and fails after two answers.
func TestABatchStreamIsCheckedRecordByRecord(t *testing.T) {
	for name, tc := range map[string]struct {
		end  error
		log  string
		want history.Rule
	}{
		"unanswered messages are absent":     {end: io.EOF, log: "abcd"},
		"unanswered messages are appended":   {end: io.EOF, log: "abcdefgh"},
		"a refused message is absent":        {end: apierr.NotSent{}, log: "abcd"},
		"a refused message's last record":    {apierr.NotSent{}, "abcdf", history.NotSent},
		"an acknowledged record is lost":     {io.EOF, "abc", history.Acknowledged},
		"a message is appended twice":        {io.EOF, "abcdcd", history.Once},
		"half of a message is appended":      {io.EOF, "abcde", history.Atomic},
		"a message is skipped":               {io.EOF, "abcdgh", history.Producer},
		"a message overtakes an earlier one": {io.EOF, "abcdghef", history.Producer},
	} {
		t.Run(name, func(t *testing.T) {
			r := history.NewRecorder()
			client := scriptedClient(r, tc.end, &logv1.ProduceBatchResponse{Offsets: []uint64{0}}, &logv1.ProduceBatchResponse{Offsets: []uint64{2}})
			s, err := client.ProduceBatchStream(t.Context())
			require.NoError(t, err)
			for _, letters := range []string{"ab", "cd", "ef", "gh"} {
				require.NoError(t, s.Send(&logv1.TopicRecords{Topic: record.DefaultTopic, Records: letterRecords(letters)}))
			}
			require.ErrorIs(t, receiveUntilError(s.Recv), tc.end)
			l := history.Log{Node: "a"}
			for _, rec := range letterRecords(tc.log) {
				rec.Timestamp = 1
				require.NoError(t, l.Add(rec))
			}
			r.AddLog(l)
			report := history.Check(r.History())
			if tc.want == "" {
				require.NoError(t, report.Err())
				require.EqualValues(t, 4, report.Acked)
			} else {
				require.NotZero(t, report.Count[tc.want], report.Err())
			}
		})
	}
}

func TestTheRecorderSeesRecordsThatAreEncodedAlready(t *testing.T) {
	r := history.NewRecorder()
	s, err := scriptedClient(r, io.EOF).ProduceBatchStream(t.Context())
	require.NoError(t, err)
	records := letterRecords("ab")
	encoded, err := proto.Marshal(&logv1.TopicRecords{Records: records})
	require.NoError(t, err)
	message := &logv1.TopicRecords{Topic: "t"}
	message.ProtoReflect().SetUnknown(encoded)
	require.NoError(t, s.Send(message))
	requireEventForEach(t, records, history.Produce, r.History().Events)
}

// requireEventForEach requires one event of the first stream and the topic t for each record.
func requireEventForEach(t *testing.T, records []*logv1.Record, op history.Op, events []history.Event) {
	t.Helper()
	require.Len(t, events, len(records))
	for i, e := range events {
		want := history.Event{Op: op, Topic: "t", Stream: 1, Sum: history.Sum(records[i])}
		require.Equal(t, want, history.Event{Op: e.Op, Topic: e.Topic, Stream: e.Stream, Sum: e.Sum})
	}
}

func TestEachRecordOfAResponseIsDelivered(t *testing.T) {
	r := history.NewRecorder()
	records := letterRecords("abc")
	client := scriptedClient(r, io.EOF, &logv1.ConsumeResponse{Records: records[:2]}, &logv1.ConsumeResponse{Record: records[2]})
	s, err := client.ConsumeStream(t.Context(), &logv1.TopicConsumeRequest{Topic: "t", WithBatches: true})
	require.NoError(t, err)
	require.ErrorIs(t, receiveUntilError(s.Recv), io.EOF)
	requireEventForEach(t, records, history.Deliver, r.History().Events[1:])
}

func TestEachRecordOfACursorIsTakenWithItsToken(t *testing.T) {
	r := history.NewRecorder()
	records := letterRecords("abc")
	token := func(next record.Offset) string {
		m := record.Mark{Consumer: record.Consumer{Topic: "t", Name: "c"}, Epoch: 1, Offset: next}
		return m.Token()
	}
	client := scriptedClient(r, io.EOF,
		&logv1.ConsumeResponse{Records: records[:2], DoneTokens: []string{token(1), token(2)}},
		&logv1.ConsumeResponse{Record: records[2], Done: token(3)},
		&logv1.ConsumeResponse{Records: records})
	s, err := client.ConsumeStream(t.Context(), &logv1.TopicConsumeRequest{Topic: "t", Cursor: "c", WithBatches: true})
	require.NoError(t, err)
	require.ErrorContains(t, receiveUntilError(s.Recv), "0 tokens for 3 records")
	events := r.History().Events
	requireEventForEach(t, records, history.Take, events)
	for i, e := range events {
		require.EqualValues(t, i, e.Asked)
	}
}
