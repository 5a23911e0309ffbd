package produce_test

import (
	"crypto/rand"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/proxy/protocols/forward"
	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

var bulky = strings.Repeat("order ", 5000)

func compressing(cfg *forward.Config) { cfg.Produce.Compresses = true }

// decodeFrames makes the fake nodes take frames, and counts those. The nodes keep none.
func decodeFrames(t *testing.T, c *forwardtest.Cluster) *atomic.Int64 {
	frames := new(atomic.Int64)
	for _, n := range c.Nodes {
		n.OnAppend = func(r *nodev1.AppendRequest) error {
			for _, p := range r.Parts {
				if p.Frame != nil {
					p.Records = make([]byte, p.DecodedSize)
					assert.NoError(t, compressed.DecodeOffered(p.Records, p.Frame))
					frames.Add(1)
				}
			}
			return nil
		}
	}
	return frames
}

func produceParts(t *testing.T, p *forwardtest.Proxy, parts ...*logv1.TopicRecords) error {
	_, err := logv1.NewTopicsClient(p.Dial()).ProduceBatch(forwardtest.Context(t, 20*time.Second), &logv1.ProduceBatchRequest{Parts: parts})
	return err
}

func TestOnlyLargePartsThatShrinkAreSentAsFrames(t *testing.T) {
	noise := make([]byte, len(bulky))
	_, _ = rand.Read(noise) // it never fails
	for name, tc := range map[string]struct {
		values []string
		edit   func(*forward.Config)
		frames int64
	}{
		"large":          {[]string{bulky, "b"}, compressing, 1},
		"small":          {[]string{bulky[:15_000], "b"}, compressing, 0},
		"random":         {[]string{string(noise), "b"}, compressing, 0},
		"with it off":    {[]string{bulky, "b"}, nil, 0},
		"one of a batch": {[]string{bulky}, compressing, 1},
	} {
		t.Run(name, func(t *testing.T) {
			c := forwardtest.NewCluster(t, "a")
			c.Lead("a")
			frames := decodeFrames(t, c)
			p := forwardtest.NewProxy(t, c, tc.edit)
			require.NoError(t, produceParts(t, p, to("before", "x"), to("t", tc.values...), to("after", "y")))
			require.Equal(t, tc.frames, frames.Load())
			require.True(t, slices.Equal(tc.values, c.TopicValues("t")))
			require.Equal(t, []string{"x", "y"}, slices.Concat(c.TopicValues("before"), c.TopicValues("after")))
		})
	}
}

func TestASingleWriteAndATopicWhoseFramesAreNotKeptStayPlain(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	frames := decodeFrames(t, c)
	p := forwardtest.NewProxy(t, c, compressing)
	require.NoError(t, produceParts(t, p, to("t", bulky)))
	require.Zero(t, frames.Load())
	for range 5 {
		require.NoError(t, produceParts(t, p, to("t", bulky, bulky)))
	}
	require.EqualValues(t, 1, frames.Load())
}

func TestABatchInDoubtIsResentWithItsFrames(t *testing.T) {
	c := forwardtest.NewCluster(t, "a", "b")
	c.Lead("a")
	frames := decodeFrames(t, c)
	c.Nodes["a"].OnAcked = func(*nodev1.AppendRequest) error {
		c.Elect("b")
		return apierr.OutcomeUnknown{}
	}
	budget := membudget.New(64<<20, nil)
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
		compressing(cfg)
		forwardtest.WithBudget(budget)(cfg)
	})
	require.NoError(t, produceParts(t, p, to("t", bulky, "b")))
	require.GreaterOrEqual(t, frames.Load(), int64(2))
	require.True(t, slices.Equal([]string{bulky, "b"}, c.TopicValues("t")))
	require.Zero(t, budget.Usage(membudget.Encoding).Reserved)
}

func TestAProxyWithoutMemoryForFramesSendsItsRecords(t *testing.T) {
	c := forwardtest.NewCluster(t, "a")
	c.Lead("a")
	frames := decodeFrames(t, c)
	budget := membudget.New(64<<20, nil)
	taken := budget.For("another").Reserve(membudget.Encoding)
	taken.Set(budget.Limit() / 8)
	p := forwardtest.NewProxy(t, c, func(cfg *forward.Config) {
		compressing(cfg)
		forwardtest.WithBudget(budget)(cfg)
	})
	require.NoError(t, produceParts(t, p, to("t", bulky, "b")))
	require.Zero(t, frames.Load())
}
