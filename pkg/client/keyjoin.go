package client

import (
	"context"
	"maps"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// While at most fewGets are in progress, none waits for another. Such small groups would save less than the wait costs.
	fewGets = 4
	// maxJoinWait is the longest that a Get waits for an earlier call, which may be slow or have far to go.
	maxJoinWait = 2 * time.Millisecond
	// sharedCallTimeout is the longest that one key can hold up the others, for example while its record comes from the bucket.
	sharedCallTimeout = 50 * time.Millisecond
	// minJoinTime is the time that a Get must have left, so that a shared call that fails costs it only about a tenth.
	minJoinTime = 10 * sharedCallTimeout

	// Together these two keep a request far below the size that a server takes.
	maxJoinedGets     = 128
	maxJoinedKeyBytes = 1 << 10

	// A lane shares no calls for a while after one has failed. The cause may last: a topic without keys, large
	// records or a slow link.
	minJoinPause = 100 * time.Millisecond
	maxJoinPause = time.Minute

	// minSweepLanes is how many lanes a client remembers before it first removes the idle ones.
	minSweepLanes = 256
)

// getJoiner sends the Gets that arrive during a call together, as one GetMany.
//
// A shared call can only succeed. A Get that it leaves without a result, for any reason, makes its own call. So every error
// that a caller sees is about its own key, and retries stay with the caller.
//
// A Get joins only a call that has yet to be sent. So it sees every write that was acknowledged before it began.
type getJoiner struct {
	keys logv1.KeysClient

	mu      sync.Mutex
	lanes   map[getTerms]*getLane // guarded by mu, as are the lanes
	sweepAt int                   // with this many lanes, idle ones are removed; guarded by mu
}

// getTerms is what the Gets of a shared call have in common: all of the request but the key.
type getTerms struct {
	topic                   string
	topicID                 uint64
	linearizable, withTimes bool
}

// getLane has the Gets with the same terms.
type getLane struct {
	getTerms
	gets        int       // in progress, whether joined or alone
	next        *getGroup // waits for the lane's newest call; nil: there is no such call
	pausedUntil time.Time
	pauses      wait.Backoff
}

// getGroup is the Gets of one shared call.
type getGroup struct {
	keys    [][]byte
	timer   *time.Timer        // ends the wait; nil without keys
	done    chan struct{}      // closed when results is set
	results []*logv1.KeyResult // of the first keys
}

// newGetJoiner returns nil if Dial has got an option of the caller's own. An interceptor or a credential expects to see each
// call with its context, from which it may take the caller's identity. gRPC does not tell what an option does.
func newGetJoiner(keys logv1.KeysClient, opts []grpc.DialOption) *getJoiner {
	for _, opt := range opts {
		if _, isToken := opt.(tokenOption); !isToken {
			return nil
		}
	}
	return &getJoiner{keys: keys, lanes: make(map[getTerms]*getLane), sweepAt: minSweepLanes}
}

// find returns what k.findAlone would. j may be nil.
func (j *getJoiner) find(ctx context.Context, k Key) (*logv1.KeyResult, error) {
	if j == nil || !mayJoin(ctx, k) {
		return k.findAlone(ctx)
	}
	lane := j.enter(getTerms{k.topic.name, k.topic.id, k.linearizable, k.topic.withTimes})
	defer j.leave(lane)
	group, index := j.join(lane, k.key)
	switch {
	case group == nil:
		return k.findAlone(ctx)
	case index == notJoined:
		defer j.send(lane, group)
		return k.findAlone(ctx)
	}
	switch result := group.await(ctx, index); {
	case result == nil:
		return k.findAlone(ctx) // which also has the usual error if ctx has ended
	case result.GetRecord() == nil:
		return nil, apierr.KeyNotFound{Topic: k.topic.name}.GRPCStatus().Err()
	default:
		return result, nil
	}
}

// mayJoin reports whether a shared call can stand in for the Get's own.
func mayJoin(ctx context.Context, k Key) bool {
	// Metadata may have a token, a session, a position or a routing key.
	if _, hasMetadata := metadata.FromOutgoingContext(ctx); hasMetadata || ctx.Err() != nil {
		return false
	}
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) < minJoinTime {
		return false
	}
	// A node's KEY_NOT_FOUND names partition 0 by the bare name, and a proxy's as it was written.
	if resolved, _ := record.ResolveTopic(k.topic.name); resolved != k.topic.name {
		return false
	}
	return len(k.key) > 0 && len(k.key) <= maxJoinedKeyBytes
}

// enter counts a Get in its lane, until leave is called.
func (j *getJoiner) enter(terms getTerms) *getLane {
	j.mu.Lock()
	defer j.mu.Unlock()
	lane := j.lanes[terms]
	if lane == nil {
		if len(j.lanes) >= j.sweepAt {
			maps.DeleteFunc(j.lanes, func(_ getTerms, l *getLane) bool { return l.gets == 0 })
			j.sweepAt = 2*len(j.lanes) + minSweepLanes
		}
		lane = &getLane{getTerms: terms, pauses: wait.Backoff{Min: minJoinPause, Max: maxJoinPause}}
		j.lanes[terms] = lane
	}
	lane.gets++
	return lane
}

func (j *getJoiner) leave(lane *getLane) {
	j.mu.Lock()
	defer j.mu.Unlock()
	lane.gets--
}

const notJoined = -1

// join adds a key to the lane's next group, and returns its index there. A nil group means that the Get goes alone. So does
// notJoined, but the group then waits for that call, and the caller sends it afterwards.
func (j *getJoiner) join(lane *getLane, key []byte) (_ *getGroup, index int) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if lane.gets <= fewGets || time.Now().Before(lane.pausedUntil) {
		return nil, notJoined
	}
	group := lane.next
	if group == nil {
		return lane.newGroup(), notJoined
	}
	group.keys = append(group.keys, key)
	switch len(group.keys) {
	case 1:
		group.timer = time.AfterFunc(maxJoinWait, func() { j.send(lane, group) })
	case maxJoinedGets:
		j.start(lane)
	}
	return group, len(group.keys) - 1
}

// newGroup begins the lane's next group. getJoiner.mu is held.
func (l *getLane) newGroup() *getGroup {
	l.next = &getGroup{done: make(chan struct{})}
	return l.next
}

// send ends the wait of a group, unless that has happened already.
func (j *getJoiner) send(lane *getLane, group *getGroup) {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case lane.next != group:
	case len(group.keys) == 0:
		lane.next = nil
	default:
		j.start(lane)
	}
}

// start begins the call of the lane's next group, which no Get can join from now on. mu is held.
func (j *getJoiner) start(lane *getLane) {
	group := lane.next
	group.timer.Stop()
	following := lane.newGroup()
	go func() { // ends within sharedCallTimeout
		group.results = j.call(lane.getTerms, group.keys)
		j.noteOutcome(lane, len(group.results) == len(group.keys))
		j.send(lane, following)
		close(group.done)
	}()
}

// call returns the results of the first keys. It returns none after an error.
func (j *getJoiner) call(terms getTerms, keys [][]byte) []*logv1.KeyResult {
	// The call has the context of no Get, since each may end before the others.
	ctx, cancel := context.WithTimeout(context.Background(), sharedCallTimeout)
	defer cancel()
	res, err := j.keys.GetMany(ctx, &logv1.GetManyKeysRequest{
		Topic: terms.topic, TopicId: terms.topicID, Keys: keys, Linearizable: terms.linearizable, WithTimes: terms.withTimes,
	})
	if err != nil || len(res.GetResults()) > len(keys) {
		return nil
	}
	return res.GetResults()
}

func (j *getJoiner) noteOutcome(lane *getLane, isComplete bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch now := time.Now(); {
	case now.Before(lane.pausedUntil): // the call began before the pause, and one fault must not count several times
	case isComplete:
		lane.pauses.Reset()
	default:
		lane.pausedUntil = now.Add(lane.pauses.Next())
	}
}

// await returns the result of a key, or nil if the call has none or ctx ends first.
func (g *getGroup) await(ctx context.Context, index int) *logv1.KeyResult {
	select {
	case <-g.done:
	case <-ctx.Done():
		return nil
	}
	if index >= len(g.results) {
		return nil
	}
	return g.results[index]
}
