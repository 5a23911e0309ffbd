package consume_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/protocols/forward/forwardtest"
	"github.com/logd-io/logd/internal/testutil"
)

// Tails that left a follower return when it is back, whether it was silent for a second or out
// of the table. They also spread over a new follower. (../DESIGN.md X31)
func TestTailsAreRebalanced(t *testing.T) {
	const tails = 60
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b", "c")
		c.Lead("a")
		c.Fill(1)
		p := forwardtest.NewProxy(t, c, principalFromMetadata)
		defer p.Stop()
		for i := range tails {
			s := tailFrom(t, p, forwardtest.Context(t, time.Hour, "test-principal", strconv.Itoa(i)), 0)
			forwardtest.Expect(t, s, 0, 1)
		}
		requireSpread := func(ids ...string) {
			t.Helper()
			for _, id := range ids {
				require.InDelta(t, tails/len(ids), c.Nodes[id].InFlight(), tails/10, id)
			}
		}
		requireSpread("b", "c")
		for _, disrupt := range []func(n *forwardtest.Node){
			func(n *forwardtest.Node) {
				n.Freeze()
				c.Fill(1)
				time.Sleep(defaultStallTimeout + 100*time.Millisecond)
			},
			func(n *forwardtest.Node) { n.Kill(); time.Sleep(time.Second) },
		} {
			disrupt(c.Nodes["b"])
			require.EqualValues(t, tails, c.Nodes["c"].InFlight())
			c.Nodes["b"].Thaw()
			c.Nodes["b"].Revive()
			time.Sleep(31 * time.Second)
			requireSpread("b", "c")
		}
		c.Lead("b") // node a becomes a follower
		time.Sleep(31 * time.Second)
		requireSpread("a", "c")
		before := p.Metric("stream_resumes_total")
		time.Sleep(time.Minute)
		require.Equal(t, before, p.Metric("stream_resumes_total"), "balanced streams do not move")
	})
}

// A tail uses another zone only while its own has no follower that works. (../DESIGN.md X31)
func TestTailsReturnToTheirZone(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		c := forwardtest.NewCluster(t, "a", "b", "c")
		c.Local = "b"
		c.Lead("a")
		c.Fill(1)
		p := forwardtest.NewProxy(t, c, principalFromMetadata)
		defer p.Stop()
		c.Nodes["b"].Kill() // it stays in the table
		forwardtest.Expect(t, tailFrom(t, p, forwardtest.Context(t, time.Hour, "test-principal", "app"), 0), 0, 1)
		requireAt := func(id string) {
			t.Helper()
			time.Sleep(35 * time.Second)
			require.EqualValues(t, 1, c.Nodes[id].InFlight(), id)
		}
		requireAt("c")
		c.Nodes["b"].Revive()
		requireAt("b")
		c.Local = "c"
		c.Publish()
		requireAt("c")
	})
}
