package slow

import (
	"context"
	"sync"
	"time"
)

// probe is one call of Node.Probe.
type probe struct {
	id     string
	node   Node
	sentAt time.Time

	// The traffic from the node is measured from this time and count on.
	countedAt time.Time
	received  int64

	// Its goroutine sets these before it reports the end.
	took         time.Duration
	response     Response
	hasResponded bool
}

// prober sends rounds of probes, and passes the results to its judge. Only the goroutine of Monitor.Run uses it.
//
// A follower has at most one probe in flight, so probes do not pile up at a frozen node. A probe that outlasts its round
// counts in the following rounds too. A stall thus weighs by its length, and not as a single late probe.
type prober struct {
	judge    judge
	inFlight map[string]*probe // by the follower's id
	received map[string]int64  // Node.Received at the end of the last round, by the follower's id
	ended    chan *probe
	running  sync.WaitGroup
}

func (p *prober) setFollowers(followers []Follower) {
	all := make([]standing, len(followers))
	for i, f := range followers {
		all[i] = standing{id: f.ID, name: f.Name, isLocal: f.IsLocal, isUsable: f.IsUsable}
	}
	p.judge.setFollowers(all)
}

// runRound probes all followers at once, and judges them as soon as each has responded or is late.
func (p *prober) runRound(ctx context.Context, followers []Follower) {
	began := time.Now()
	for _, f := range followers {
		if p.inFlight[f.ID] == nil {
			p.send(ctx, f)
		}
	}
	results := round{}
	timer := time.NewTimer(maxRound)
	defer timer.Stop()
	for isOver := false; !isOver; {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
			isOver = true
		case ended := <-p.ended:
			p.collect(ended)
			if ended.hasResponded {
				results[ended.id] = probeState{Response: ended.response, hasResponded: true, sentAt: ended.sentAt, age: ended.took, isLinkBusy: ended.measureLink()}
			}
			timer.Reset(time.Until(p.roundEnd(results, began)))
		}
	}
	for id, open := range p.inFlight {
		results[id] = probeState{sentAt: open.sentAt, age: time.Since(open.sentAt), isLinkBusy: open.measureLink()}
	}
	p.addTraffic(results, followers)
	p.judge.judgeRound(results, time.Now())
}

// addTraffic notes in results how many bytes each follower has sent since the end of the last round.
func (p *prober) addTraffic(results round, followers []Follower) {
	received := make(map[string]int64, len(followers))
	for _, f := range followers {
		received[f.ID] = f.Node.Received()
		state := results[f.ID]
		state.traffic = received[f.ID] - p.received[f.ID]
		results[f.ID] = state
	}
	p.received = received
}

// roundEnd returns when every probe in flight that matters is late, given the responses so far.
func (p *prober) roundEnd(results round, began time.Time) time.Time {
	end := began
	latest := began.Add(maxRound)
	for _, f := range p.judge.followers {
		open := p.inFlight[f.id]
		if open == nil || !p.judge.isJudged(f) {
			continue
		}
		faster, limit := p.judge.fastestAlternative(f, results)
		lateAt := open.sentAt.Add(limit + time.Millisecond)
		switch {
		case faster == nil || lateAt.After(latest):
			return latest
		case lateAt.After(end):
			end = lateAt
		}
	}
	return end
}

func (p *prober) send(ctx context.Context, f Follower) {
	now := time.Now()
	sent := &probe{id: f.ID, node: f.Node, sentAt: now, countedAt: now, received: f.Node.Received()}
	p.inFlight[f.ID] = sent
	p.running.Go(func() {
		bounded, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		sent.response, sent.hasResponded = f.Node.Probe(bounded)
		sent.took = time.Since(now)
		select {
		case p.ended <- sent:
		case <-ctx.Done():
		}
	})
}

// collect notes a probe that has ended.
func (p *prober) collect(ended *probe) {
	delete(p.inFlight, ended.id)
	saysHowSlow := ended.hasResponded || ended.took >= probeTimeout // a broken connection fails at once
	if f := p.judge.find(ended.id); f != nil && saysHowSlow {
		f.probes.remember(ended.took)
	}
}

// measureLink reports whether the node's link has been busy since the probe was sent, or since the last such report.
func (b *probe) measureLink() bool {
	now := time.Now()
	received := b.node.Received()
	isBusy := float64(received-b.received) > busyLinkRate*now.Sub(b.countedAt).Seconds()
	b.countedAt = now
	b.received = received
	return isBusy
}

// idle collects late probes until the given time, or until wake has a signal. wake may be nil.
func (p *prober) idle(ctx context.Context, until time.Time, wake <-chan struct{}) {
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	for {
		select {
		case ended := <-p.ended:
			p.collect(ended)
		case <-timer.C:
			return
		case <-wake:
			return
		case <-ctx.Done():
			return
		}
	}
}

// judgeViews passes the followers' views to the judge. outrun has the counts of Monitor.Outrun.
func (p *prober) judgeViews(followers []Follower, outrun map[string]int64) {
	now := time.Now()
	for _, f := range followers {
		if !f.View.At.IsZero() {
			s := sample{View: f.View, responses: f.Node.Answers(), outrun: outrun[f.ID], received: f.Node.Received()}
			p.judge.judgeView(p.judge.find(f.ID), s, now)
		}
	}
}
