package replica

import (
	"context"
	"time"
)

// handoverPeriod is how often a leader checks whether another node should lead.
const handoverPeriod = time.Second

// handover hands leadership on in three cases: only this node's low disk keeps the cluster from accepting
// records (as a follower it would block none), other nodes cannot connect to it, or a follower asks for a
// transfer.
func (e *engine) handover() {
	tick := time.NewTicker(handoverPeriod)
	defer tick.Stop()
	hadSuccessors := false
	for {
		select {
		case <-tick.C:
			// Equal disks fill together, and the followers need a moment to say so. It takes two checks in a row.
			successors := e.successors()
			if hadSuccessors {
				e.handOn("this node leads, and its disk is below its reserve; leadership is handed on", successors)
			}
			hadSuccessors = len(successors) > 0
			e.leaveUnreached()
		case req := <-e.voters.requests:
			e.handOnFor(req)
		case <-e.stop:
			return
		}
	}
}

// handOn transfers leadership to the first of successors that takes it, and reports whether one did.
func (e *engine) handOn(why string, successors []string) bool {
	for _, id := range successors {
		// Wait at most as long as an election takes: a slower successor would be no better.
		ctx, cancel := context.WithTimeout(context.Background(), max(5*e.r.cfg.Heartbeat, time.Second))
		err := e.r.Transfer(ctx, id)
		cancel()
		e.r.logger.Info(why, "node", e.r.cfg.ID, "to", id, "err", err)
		if err == nil {
			return true
		}
	}
	return false
}

// successors returns the voters above their reserve, if this node leads, is below its own reserve, and those
// voters are a majority.
func (e *engine) successors() (ids []string) {
	if !e.r.rules.reserve || !e.r.reserve.IsLow() {
		return nil
	}
	v := e.r.View()
	if !v.IsLeader || v.Draining {
		return nil
	}
	voters := 0
	for _, p := range v.Peers {
		if !p.Voter {
			continue
		}
		voters++
		if low, answers := e.voters.stand(p.ID, e.silence()); p.ID != v.LeaderID && !low && answers {
			ids = append(ids, p.ID)
		}
	}
	if len(ids) <= voters/2 {
		return nil
	}
	return ids
}
