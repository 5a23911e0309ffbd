package consume

import (
	"hash/maphash"
	"time"

	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/pkg/balance"
)

// keyTurn is how long one follower gets a proxy's concurrent reads by key. It lasts for several calls. It is also short
// enough that a load beyond one follower's capacity only queues briefly there, and that every follower is judged by its reads.
const keyTurn = 10 * time.Millisecond

// keyTurns chooses one follower at a time for concurrent reads by key, since only reads for the same node can share a call.
type keyTurns struct {
	seed  maphash.Seed // differs between proxies, so that they do not all choose the same follower
	start time.Time
}

func newKeyTurns() keyTurns { return keyTurns{seed: maphash.MakeSeed(), start: time.Now()} }

// follower returns the follower whose turn it is. It returns nil if the table's policy has to choose for each read.
func (k keyTurns) follower(t *route.Table, routingKey string) route.Upstream {
	// These two policies promise only an even share, unless a read has a routing key.
	name := t.Policy.Name()
	takesTurns := name == balance.NameRoundRobin || name == balance.NameConsistentHash
	followers := t.Local
	if len(followers) == 0 {
		followers = t.Followers
	}
	if !takesTurns || routingKey != "" || len(followers) == 0 {
		return nil
	}
	// In a fixed order, a client that reads once a second would meet the same follower each time.
	draw := maphash.Comparable(k.seed, time.Since(k.start)/keyTurn)
	return followers[draw%uint64(len(followers))]
}
