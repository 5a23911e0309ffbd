package consume

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/balance"
)

type namedNode struct {
	route.Upstream
	id string
}

func (n namedNode) ID() string { return n.id }

var threeFollowers = []route.Upstream{namedNode{id: "a"}, namedNode{id: "b"}, namedNode{id: "c"}}

func TestTurnsSpreadOverTimeAndProxies(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		table := route.New(route.Spec{Followers: threeFollowers, Policy: balance.NewRoundRobin()})
		turns := newKeyTurns()
		overTime, overProxies := make(map[string]int), make(map[string]int)
		for range 3000 {
			first := turns.follower(table, "")
			time.Sleep(keyTurn - 1)
			require.Equal(t, first, turns.follower(table, ""), "a turn has one follower")
			time.Sleep(2*keyTurn + 1) // a fixed order would come back to the same follower
			overTime[first.ID()]++
			overProxies[newKeyTurns().follower(table, "").ID()]++
		}
		for _, up := range threeFollowers {
			// The margin is over seven standard deviations.
			require.InDelta(t, 1000, overTime[up.ID()], 200)
			require.InDelta(t, 1000, overProxies[up.ID()], 200)
		}
	})
}

func TestTurnsKeepZonesRoutingKeysAndPolicies(t *testing.T) {
	for name, c := range map[string]struct {
		route.Spec
		routingKey string
		want       route.Upstream
	}{
		"zone":                {Spec: route.Spec{Followers: threeFollowers, Local: threeFollowers[1:2], Policy: balance.NewRoundRobin()}, want: threeFollowers[1]},
		"hash without a key":  {Spec: route.Spec{Followers: threeFollowers[2:], Policy: balance.NewConsistentHash()}, want: threeFollowers[2]},
		"routing key":         {Spec: route.Spec{Followers: threeFollowers, Policy: balance.NewConsistentHash()}, routingKey: "k"},
		"least_request":       {Spec: route.Spec{Followers: threeFollowers, Policy: balance.NewLeastRequest()}},
		"leader":              {Spec: route.Spec{Followers: threeFollowers, Policy: balance.Leader{}}},
		"no usable followers": {Spec: route.Spec{Policy: balance.NewRoundRobin()}},
	} {
		for range 20 {
			require.Equal(t, c.want, newKeyTurns().follower(route.New(c.Spec), c.routingKey), name)
		}
	}
}

func TestOnlyConcurrentReadsTakeTurns(t *testing.T) {
	withGatherer(t, func(t *testing.T, r gatherRig) {
		table := route.New(route.Spec{Followers: threeFollowers, Policy: balance.NewRoundRobin()})
		for range fewReads {
			require.Nil(t, r.gatherer.nodeFor(table, ""))
			r.read("ann", "slow", time.Hour)
		}
		require.NotNil(t, r.gatherer.nodeFor(table, ""))
	})
}
