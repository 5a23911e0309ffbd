package replica

import (
	"context"
	"time"
)

// handoverPeriod is how often a leader below its reserve looks for another.
const handoverPeriod = time.Second

// handover hands leadership on while this node's disk is all that keeps the cluster
// from taking records, since a follower below its reserve keeps no record out; when others
// cannot connect to this node; and when a follower asks for it.
func (e *engine) handover() {
	tick := time.NewTicker(handoverPeriod)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			e.handOn("this node leads, and its disk is below its reserve; leadership is handed on", e.heirs())
			e.leaveUnreached()
		case req := <-e.voters.requests:
			e.handOnFor(req)
		case <-e.stop:
			return
		}
	}
}

// handOn hands leadership to the first of heirs that takes it, and says whether one did.
func (e *engine) handOn(why string, heirs []string) bool {
	for _, id := range heirs {
		// As long as an election may take: what cannot follow so fast is no better.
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

// heirs are the voters that would take records if they led, when this node leads
// and must not: those above their reserve, if without this node they are a
// majority.
func (e *engine) heirs() (ids []string) {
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
