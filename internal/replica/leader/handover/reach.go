package handover

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
)

const (
	// connectPeriod is how often a follower tries to connect to its leader, and reconnectPeriod how often after a
	// failure. Each try costs a TLS handshake, which delays the records in flight.
	connectPeriod   = 5 * time.Second
	reconnectPeriod = time.Second
	// maxConnectFailures is how many attempts in a row must fail before the follower tells the leader.
	maxConnectFailures = 2
)

// WatchReach periodically tries to connect to the leader, and tells the leader if that fails. A leader that accepts no
// connections keeps leading over those that it opened itself, so only its clients would notice. It blocks until ctx ends.
func (r *Rules) WatchReach(ctx context.Context) {
	var reported []string
	leader, failed := "", 0
	for pause := reconnectPeriod; wait.SleepUnless(pause, ctx.Done()); {
		if current := r.cfg.Node.Cluster().LeaderID; current != leader {
			leader, failed = current, 0
		}
		var unreached []string
		if leader != "" && leader != r.cfg.ID {
			err := r.cfg.Node.Probe(leader)
			if err == nil {
				failed = 0
			} else {
				failed++
			}
			if failed >= maxConnectFailures { // one lost packet must not move the leader
				unreached = append(r.unreachableVoters(leader), leader)
				slices.Sort(unreached)
				if failed == maxConnectFailures {
					r.cfg.Logger.Warn("this node hears its leader and cannot connect to it; clients may not be able to either",
						"node", r.cfg.ID, "leader", leader, "err", err)
				}
			}
		}
		pause = connectPeriod
		if failed > 0 {
			pause = reconnectPeriod
		}
		if !slices.Equal(unreached, reported) {
			reported = unreached
			r.cfg.Node.ReportUnreached(unreached)
		}
	}
}

// unreachableVoters returns the voters besides the leader that this node cannot connect to.
func (r *Rules) unreachableVoters(leader string) (unreached []string) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, id := range r.cfg.Node.Voters() {
		if id == leader || id == r.cfg.ID {
			continue
		}
		wg.Go(func() {
			if r.cfg.Node.Probe(id) != nil {
				mu.Lock()
				defer mu.Unlock()
				unreached = append(unreached, id)
			}
		})
	}
	wg.Wait()
	return unreached
}
