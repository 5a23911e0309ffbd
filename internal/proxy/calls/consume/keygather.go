package consume

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/wire/largerecord"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

const (
	// While at most fewReads are in flight, none waits for another. Such small groups would save less than the wait costs.
	fewReads = 4
	// maxGatherWait is the longest that a read waits for an earlier call, which may be slow.
	maxGatherWait = time.Millisecond
	// maxGathered is the most reads that a node takes in a call.
	maxGathered = 64
	// maxGatheredRequest limits the copies of requests, for which no memory is reserved.
	maxGatheredRequest = 1 << 10
)

// keyGatherer sends concurrent reads by key to a node together. It stands in for one attempt of each read, so retries and
// sessions stay with the read.
type keyGatherer struct {
	relay    *relay.Relay
	turns    keyTurns
	inFlight atomic.Int64

	mu   sync.Mutex
	next map[keyLane]*keyGroup // the reads that wait for the newest call of each busy lane; guarded by mu
}

// keyLane is what the reads of a call have in common.
type keyLane struct{ node, principal string }

func newKeyGatherer(r *relay.Relay) *keyGatherer {
	return &keyGatherer{relay: r, turns: newKeyTurns(), next: make(map[keyLane]*keyGroup)}
}

// nodeFor returns the node at which a new read can share a call. It returns nil if the table's policy is to choose.
func (k *keyGatherer) nodeFor(t *route.Table, routingKey string) route.Upstream {
	if k.inFlight.Load() < fewReads {
		return nil
	}
	return k.turns.follower(t, routingKey)
}

// fetch calls Node.FetchKey, or has the same result. ctx has a deadline, and is for the principal.
func (k *keyGatherer) fetch(ctx context.Context, up route.Upstream, principal string, req *nodev1.FetchKeyRequest, limit grpc.CallOption) (*nodev1.FetchKeyResponse, error) {
	alone := func() (*nodev1.FetchKeyResponse, error) {
		return nodev1.NewNodeClient(up.Conn()).FetchKey(ctx, req, limit)
	}
	inFlight := k.inFlight.Add(1)
	defer k.inFlight.Add(-1)
	// A shared call belongs to no trace, and carries no large record.
	needsOwnCall := k.relay.Span(ctx) != nil || largerecord.IsAllowance(limit)
	if inFlight <= fewReads || needsOwnCall || len(req.GetRequest()) > maxGatheredRequest {
		return alone()
	}
	read := newGatheredRead(ctx, req, limit)
	group, hasJoined := k.join(keyLane{up.ID(), principal}, up, read)
	if !hasJoined {
		defer k.send(group)
		return alone()
	}
	return group.await(ctx, read)
}

// join adds a read to the lane's next group. If the lane is idle, it returns an empty group, which the caller sends after its own call.
func (k *keyGatherer) join(lane keyLane, up route.Upstream, read *gatheredRead) (_ *keyGroup, hasJoined bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	group := k.next[lane]
	if group == nil {
		return k.newGroup(lane), false
	}
	group.add(up, read)
	switch len(group.reads) {
	case 1:
		group.timer = time.AfterFunc(maxGatherWait, func() { k.send(group) })
	case maxGathered:
		k.start(group)
	}
	return group, true
}

// newGroup begins a lane's next group. mu is held.
func (k *keyGatherer) newGroup(lane keyLane) *keyGroup {
	group := &keyGroup{lane: lane}
	group.users.Store(1)
	k.next[lane] = group
	return group
}

// send ends the wait of a group, unless that has happened already.
func (k *keyGatherer) send(group *keyGroup) {
	k.mu.Lock()
	defer k.mu.Unlock()
	switch {
	case k.next[group.lane] != group:
	case len(group.reads) == 0:
		delete(k.next, group.lane)
	default:
		k.start(group)
	}
}

// start begins the call of a lane's next group. mu is held.
func (k *keyGatherer) start(group *keyGroup) {
	group.timer.Stop()
	following := k.newGroup(group.lane)
	// The call has the context of no read, since each may end before the others.
	ctx, cancel := context.WithTimeout(context.Background(), k.relay.HoldTimeout)
	group.cancel = cancel
	group.leave()
	// The relay closes only after the clients' calls have ended, so no read awaits a call that it does not run.
	k.relay.Go(func() {
		defer cancel()
		sendFollowing := func() { k.send(following) }
		defer sendFollowing()
		group.call(k.relay.ForCluster(relay.ForPrincipal(ctx, group.lane.principal)), sendFollowing)
	})
}
