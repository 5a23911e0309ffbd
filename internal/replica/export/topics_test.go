package export

import (
	"bytes"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

const someCluster = "00000000-0000-4000-8000-000000000000"

var (
	someTopics  = []Topic{{Name: "a", First: 5, Next: 8, Config: record.TopicConfig{RetainAge: time.Hour}, ID: 7}, {Name: "b", First: 3, Next: 3, ID: 2}, {Name: "default", Next: 1, ID: 1}}
	someBatches = []Batch{{"a", 5, 2, 10, []byte{1, 'x', 0}}, {"default", 0, 1, 11, []byte{0}}, {"a", 7, 1, 12, []byte{0}}}
)

func withTopics(t testing.TB) []byte {
	var b bytes.Buffer
	x, err := NewWriter(&b, NewHeader(someCluster, someTopics))
	require.NoError(t, err)
	for _, e := range someBatches {
		require.ErrorContains(t, x.End(), "are missing")
		require.NoError(t, x.Batch(&e))
		require.ErrorContains(t, x.Batch(&e), "must come next")
	}
	require.ErrorContains(t, x.Batch(&Batch{Topic: "c"}), "not in the header")
	require.NoError(t, x.End())
	return b.Bytes()
}

func TestTopicsAreReadAsWritten(t *testing.T) {
	x, err := NewReader(bytes.NewReader(withTopics(t)))
	require.NoError(t, err)
	require.Equal(t, someTopics, x.Header.Topics)
	for _, want := range someBatches {
		got, err := x.Next()
		require.NoError(t, err)
		require.Equal(t, want, *got)
	}
	_, err = x.Next()
	require.ErrorIs(t, err, io.EOF)
}

func TestVersionOneIsChosenIfItLosesNothing(t *testing.T) {
	for _, c := range []struct {
		topic Topic
		want  byte
	}{
		{Topic{Name: "default", First: 4, Next: 4, ID: 1}, 1},
		{Topic{Name: "default", First: 4, Next: 4, ID: 1, Config: record.TopicConfig{RetainAge: time.Hour}}, 2},
		{Topic{Name: "a", First: 4, Next: 4, ID: 2}, 2},
		{Topic{Name: "default", First: 4, Next: 1 << 50, ID: 1, Gaps: record.Gaps{{From: 4, To: 1 << 50}}}, 6},
	} {
		topic, want := c.topic, c.want
		var b bytes.Buffer
		x, err := NewWriter(&b, NewHeader(someCluster, []Topic{topic}))
		require.NoError(t, err)
		require.NoError(t, x.End())
		require.Equal(t, want, b.Bytes()[8])
		h, next, err := Check(&b)
		require.NoError(t, err)
		require.Equal(t, []Topic{topic}, h.Contents(next))
	}
}

func TestEveryChangedOrMissingByteIsNoticed(t *testing.T) {
	requireChangesNoticed(t, withTopics(t))
	requireChangesNoticed(t, withConsumers(t))
	requireChangesNoticed(t, withJobs(t))
}

func requireChangesNoticed(t *testing.T, intact []byte) {
	for i := range intact {
		changed := bytes.Clone(intact)
		changed[i] ^= 1 << (i % 8)
		for _, b := range [][]byte{changed, intact[:i]} {
			_, _, err := Check(bytes.NewReader(b))
			require.ErrorAs(t, err, new(*Error), "byte %d", i)
		}
	}
}

func TestContradictionsWithValidChecksumsAreRefused(t *testing.T) {
	const topic, batch = headerBytes, headerBytes + 3*(topicBytes+4) + len("abdefault")
	for wantErr, change := range map[string][2]int{
		"0 topics":                        {48, 0},
		"has the offsets [9, 8)":          {topic, 9},
		"offset 5 where 4 must come next": {topic, 4},
		`topic "a" ends at 6`:             {topic + 8, 6},
		`[8, 9) of topic "a" are missing`: {topic + 8, 9},
		"and the age -":                   {topic + 23, 255},
		`topic "b" follows "b"`:           {topic + topicBytes, 'b'},
		"a name may contain only":         {topic + topicBytes, '/'},
		"topic number 3":                  {batch + 25, 3},
	} {
		b := withTopics(t)
		b[change[0]] = byte(change[1])
		fixChecksums(b)
		_, _, err := Check(bytes.NewReader(b))
		require.ErrorContains(t, err, wantErr)
	}
}
