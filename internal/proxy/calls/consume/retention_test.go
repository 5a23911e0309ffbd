package consume_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// requireTooOld checks that err tells the client where the log begins now.
func requireTooOld(t *testing.T, err error, offset, lowest uint64) {
	t.Helper()
	forwardtest.RequireReason(t, apierr.ReasonOutOfRange, err)
	require.Equal(t, codes.OutOfRange, status.Code(err))
	info, _ := apierr.From(err)
	for key, want := range map[string]uint64{apierr.KeyOffset: offset, apierr.KeyLowest: lowest} {
		got, ok := info.Uint(key)
		require.True(t, ok, key)
		require.Equal(t, want, got, key)
	}
}

// If retention overtakes a stream while it moves between nodes, the stream ends with the lowest offset that the
// leader reports. It neither skips the removed records nor looks for them for ever. A new stream from the
// lowest offset works.
func TestStreamThatRetentionOvertook(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b", "c")
		c.Lead("a")
		c.Fill(20)
		p := forwardtest.NewProxy(t, c, nil)
		s, err := p.ConsumeStream(forwardtest.Context(t, 30*time.Second), &logv1.ConsumeRequest{})
		require.NoError(t, err)
		forwardtest.Expect(t, s, 0, 20)
		for _, n := range c.Nodes {
			n.Kill()
		}
		synctest.Wait() // the fetch has ended before the log moves on
		c.Fill(20)
		c.Mu.Lock()
		c.Lowest = 30
		c.Mu.Unlock()
		for _, n := range c.Nodes {
			n.Revive()
		}
		resp, err := s.Recv()
		require.Nil(t, resp, "records 20 to 29 are gone, and 30 does not follow 19")
		requireTooOld(t, err, 20, 30)
		require.Zero(t, p.Metric("stream_resume_failed_total"))

		s, err = p.ConsumeStream(forwardtest.Context(t, 20*time.Second), &logv1.ConsumeRequest{Offset: 30})
		require.NoError(t, err)
		forwardtest.Expect(t, s, 30, 10)
	})
}

// A follower that has removed more than the leader does not end a stream: only the leader does.
func TestFollowerWithAHigherLowestOffsetIsSkipped(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b")
	c.Lead("a")
	c.Fill(20)
	p := forwardtest.NewProxy(t, c, nil)
	b := c.Nodes["b"]
	b.Set(func() { b.Lowest = 10 })
	s, err := p.ConsumeStream(forwardtest.Context(t, 20*time.Second), &logv1.ConsumeRequest{Offset: 5})
	require.NoError(t, err)
	forwardtest.Expect(t, s, 5, 15)
	resp, err := p.Consume(forwardtest.Context(t, 20*time.Second), &logv1.ConsumeRequest{Offset: 5})
	require.NoError(t, err)
	require.EqualValues(t, 5, resp.Record.Offset)
}

// A read below the lowest offset is told that offset, and a read from there works.
func TestReadBelowTheLowest(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b")
	c.Lead("a")
	c.Fill(20)
	c.Mu.Lock()
	c.Lowest = 12
	c.Mu.Unlock()
	p := forwardtest.NewProxy(t, c, nil)
	_, err := p.Consume(forwardtest.Context(t, 20*time.Second), &logv1.ConsumeRequest{Offset: 3})
	requireTooOld(t, err, 3, 12)
	s, err := p.ConsumeStream(forwardtest.Context(t, 20*time.Second), &logv1.ConsumeRequest{})
	require.NoError(t, err)
	_, err = s.Recv()
	requireTooOld(t, err, 0, 12)
	resp, err := p.Consume(forwardtest.Context(t, 20*time.Second), &logv1.ConsumeRequest{Offset: 12})
	require.NoError(t, err)
	require.EqualValues(t, 12, resp.Record.Offset)
}
