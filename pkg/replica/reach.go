package replica

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/replica/raftnet"
)

const (
	// tryPeriod is how often a follower tries to connect to its leader, and retryPeriod how often after a
	// failure. Each try costs a TLS handshake, which delays the records of that moment.
	tryPeriod   = 5 * time.Second
	retryPeriod = time.Second
	// tries is how many attempts in a row must fail before the follower tells the leader.
	tries = 2
	// leavePause is how long a node waits, after it handed leadership on because others could not connect
	// to it, before it does so again. leaveRetry is the wait if no other node took over.
	leavePause = time.Minute
	leaveRetry = 5 * time.Second
	// passTimeout bounds a transfer that a follower asks its leader for.
	passTimeout = 10 * time.Second
)

// reach holds the remarks that a follower adds to its answers to the leader.
type reach struct {
	encoded    atomic.Pointer[[]byte]
	hasReaders atomic.Bool // at the last answer
	isSpent    atomic.Bool // likewise

	mu   sync.Mutex
	said raftnet.Remarks // guarded by mu
}

// remarks returns this node's remarks for its leader, encoded as the answers carry them.
func (e *engine) remarks() []byte {
	if has := e.r.cfg.HasReaders == nil || e.r.cfg.HasReaders(); has != e.reach.hasReaders.Swap(has) {
		e.reach.tell(func(r *raftnet.Remarks) { r.HasReaders = e.reach.hasReaders.Load() })
	}
	if is := e.r.reserve.IsSpent(); is != e.reach.isSpent.Swap(is) {
		e.reach.tell(func(r *raftnet.Remarks) { r.IsSpent = e.reach.isSpent.Load() })
	}
	if b := e.reach.encoded.Load(); b != nil {
		return *b
	}
	return nil
}

// tell changes the remarks that later answers carry.
func (s *reach) tell(change func(*raftnet.Remarks)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.said)
	b := s.said.Encode()
	s.encoded.Store(&b)
}

// unreached returns the voters that this node cannot connect to, its leader among them.
func (s *reach) unreached() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.said.Unreached
}

// tryLeader periodically tries to connect to the leader. A leader that accepts no connections keeps leading
// over the connections that it opened itself, so only its clients would notice.
func (e *engine) tryLeader() {
	if e.r.cfg.Dial == nil {
		return
	}
	leader, failed := "", 0
	for pause := retryPeriod; wait.Until(pause, e.trans.Context().Done()); {
		if now := e.r.View().LeaderID; now != leader {
			leader, failed = now, 0
		}
		var unreached []string
		if leader != "" && leader != e.r.cfg.ID {
			if err := e.trans.Try(leader); err == nil {
				failed = 0
			} else if failed++; failed >= tries {
				unreached = append(e.tryOthers(leader), leader)
				slices.Sort(unreached)
				if failed == tries {
					e.r.logger.Warn("this node hears its leader and cannot connect to it; clients may not be able to either",
						"node", e.r.cfg.ID, "leader", leader, "err", err)
				}
			}
		}
		if pause = tryPeriod; failed > 0 {
			pause = retryPeriod
		}
		if !slices.Equal(unreached, e.reach.unreached()) {
			e.reach.tell(func(r *raftnet.Remarks) { r.Unreached = unreached })
			e.r.metrics.unreached.Set(float64(min(len(unreached), 1)))
			wait.Wake(e.changed)
		}
	}
}

// tryOthers returns the voters besides the leader that this node cannot connect to.
func (e *engine) tryOthers(leader string) (unreached []string) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, p := range e.peers() {
		if !p.Voter || p.ID == leader || p.ID == e.r.cfg.ID {
			continue
		}
		wg.Go(func() {
			if e.trans.Try(p.ID) != nil {
				mu.Lock()
				defer mu.Unlock()
				unreached = append(unreached, p.ID)
			}
		})
	}
	wg.Wait()
	return unreached
}

// leaveUnreached hands leadership on when a majority cannot connect to this node and another voter is
// better connected.
func (e *engine) leaveUnreached() {
	now := time.Now()
	if now.UnixNano() < e.r.stays.Load() {
		return
	}
	successors, complaints := e.betterReached()
	if said := strings.Join(complaints, ", "); said != e.complained {
		if e.complained = said; said != "" {
			e.r.logger.Warn("this node leads, and other nodes cannot connect to it; clients may not be able to either",
				"node", e.r.cfg.ID, "others", said, "better", strings.Join(successors, ", "))
		}
	}
	if len(successors) == 0 {
		return
	}
	pause := leaveRetry
	if e.handOn("other nodes cannot connect to this one, which leads; leadership is handed on", successors) {
		pause = leavePause
	}
	e.r.stays.Store(now.Add(pause).UnixNano())
}

// betterReached returns the voters that are better connected than this leader (successors), and the voters
// that cannot connect to it (complaints). A voter below its reserve is no successor. While this node repairs its log,
// both lists are empty. A lost base does not count, since it may stay lost.
func (e *engine) betterReached() (successors, complaints []string) {
	v := e.r.View()
	if !v.IsLeader || v.Draining || e.r.WaitsFor() != "" && e.r.store.Damage().Base == nil {
		return nil, nil
	}
	voters, low := 0, make(map[string]bool)
	unreached := map[string][]string{e.r.cfg.ID: nil}
	for _, p := range v.Peers {
		if !p.Voter {
			continue
		}
		voters++
		if isLow, answers := e.voters.stand(p.ID, e.silence()); answers && p.ID != e.r.cfg.ID {
			low[p.ID], unreached[p.ID] = isLow, e.voters.of(p.ID).unreached
		}
	}
	for id, cannot := range unreached {
		if slices.Contains(cannot, e.r.cfg.ID) {
			complaints = append(complaints, id)
		}
	}
	if len(complaints) == 0 {
		return nil, nil
	}
	slices.Sort(complaints)
	successors = better(e.r.cfg.ID, voters, unreached)
	return slices.DeleteFunc(successors, func(id string) bool { return low[id] }), complaints
}

// better returns, sorted, the voters that can connect to a majority and that a majority can connect to. It
// returns none while a majority can connect to the leader. unreached maps each voter that answers to the
// voters that it cannot connect to.
func better(leader string, voters int, unreached map[string][]string) (successors []string) {
	reached := func(id string) (by, to int) {
		for other, cannot := range unreached {
			if !slices.Contains(cannot, id) {
				by++
			}
			if !slices.Contains(unreached[id], other) {
				to++
			}
		}
		return by, to
	}
	if by, _ := reached(leader); 2*by > voters {
		return nil
	}
	for id := range unreached {
		if by, to := reached(id); id != leader && 2*by > voters && 2*to > voters {
			successors = append(successors, id)
		}
	}
	slices.Sort(successors)
	return successors
}

// PassTransfer asks the leader to hand leadership to target, or to any suitable voter if target is "", and
// returns the next leader. A follower calls it when it cannot connect to the leader: the request travels in
// its answers to AppendEntries. A leader of an older version ignores the request.
func (r *Replica) PassTransfer(ctx context.Context, target string) (leader string, err error) {
	e, v := r.engine.Load(), r.View()
	if e == nil {
		return "", ErrNotRunning
	}
	if v.LeaderID == "" || v.LeaderID == r.cfg.ID {
		return "", &NotLeaderError{Term: v.Term}
	}
	request := &raftnet.TransferRequest{Term: v.Term, Number: uint64(time.Now().UnixNano()), Target: target}
	e.reach.tell(func(s *raftnet.Remarks) { s.Transfer = request })
	defer e.reach.tell(func(s *raftnet.Remarks) {
		if s.Transfer == request {
			s.Transfer = nil
		}
	})
	ctx, cancel := context.WithTimeoutCause(ctx, passTimeout, &TransferError{
		Err: fmt.Errorf("%s got the request over a connection that it opened, but still leads; its log may say why", v.LeaderID),
	})
	defer cancel()
	for {
		changed := r.Changes()
		if now := r.View(); now.LeaderID != "" && now.LeaderID != v.LeaderID {
			return now.LeaderID, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return "", context.Cause(ctx)
		case <-e.done:
			return "", e.notLeader()
		}
	}
}

// handOnFor hands leadership on because a follower asks for it.
func (e *engine) handOnFor(req relayedTransfer) {
	v := e.r.View()
	voter := slices.ContainsFunc(v.Peers, func(p Peer) bool { return p.Voter && p.ID == req.by })
	if !v.IsLeader || v.Term != req.Term || !voter {
		return // it was for an earlier leader
	}
	e.handOn(req.by+" passes on a request to hand leadership on", []string{req.Target})
}
