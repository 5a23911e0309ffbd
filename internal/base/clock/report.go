package clock

import (
	"fmt"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
)

// Skew returns how far this node's clock is ahead of the majority's, or 0 if they agree.
func (g *Guard) Skew() time.Duration {
	g.lock()
	defer g.mu.Unlock()
	return g.skew()
}

func (g *Guard) skew() time.Duration { return g.own.wall.Sub(g.current().Now) }

// Status tells the operator how the clock affects deletions by an age. It is "" if the clock has no effect.
func (g *Guard) Status(age time.Duration) string {
	g.lock()
	defer g.mu.Unlock()
	t := g.current()
	gap := t.LongestGap(age)
	switch {
	case len(g.voters.ids) == 0:
	case t.IsInDoubt && g.goesByHistory():
		return fmt.Sprintf("it has jumped back by %s, so nothing is deleted by age until it is corrected, or for %s",
			rounded(t.Stamp.Sub(t.Now)), rounded(max(maxBehind-g.history.Behind, time.Second)))
	case t.IsInDoubt:
		return "no majority of voters has clocks within a minute, so nothing is deleted by age; the others differ by " +
			strings.Join(g.voters.differences(g.own), ", ")
	case g.skew() > 0:
		return rounded(g.skew()) + " ahead of the majority, whose time this node uses"
	case g.skew() < 0:
		return rounded(-g.skew()) + " behind the majority, whose time this node uses"
	case age > 0 && t.paused(age) > gap.Length():
		return fmt.Sprintf("deletions by age are delayed by up to %s until %s, after a restore",
			rounded(min(t.paused(age), age)), t.pause.To.Add(age).UTC().Format(time.RFC3339))
	case age > 0 && gap.Length() > 0:
		return fmt.Sprintf("deletions by age are delayed by up to %s until %s, after a stop or a jump of the clock; retain.trust_clock ends that",
			rounded(min(gap.Length(), age)), gap.To.Add(age).UTC().Format(time.RFC3339))
	}
	return ""
}

func rounded(d time.Duration) string { return syntax.Duration(d.Round(time.Second)) }

// report is what the log has said of the clock.
type report struct {
	isOutvoted, isBehind bool
	gapFrom              time.Time // of the newest gap
}

func (g *Guard) logChanges(was report) report {
	g.lock()
	t := g.current()
	skew := g.skew()
	isAlone := g.goesByHistory()
	hasReadings := g.voters.reached != nil
	g.mu.Unlock()

	is := report{isOutvoted: skew != 0, isBehind: isAlone && t.IsInDoubt, gapFrom: was.gapFrom}
	if t.IsInDoubt && (was.isOutvoted || !hasReadings) {
		is.isOutvoted = was.isOutvoted // new readings will tell
	}
	switch log := g.cfg.Logger; {
	case is.isOutvoted && !was.isOutvoted:
		log.Warn("this node's clock differs from the majority's, so it uses their time; check time synchronisation", "ahead", skew.Round(time.Second))
	case was.isOutvoted && !is.isOutvoted:
		log.Info("this node's clock agrees with the majority's again")
	case is.isBehind && !was.isBehind:
		log.Warn("the clock has jumped back, so nothing is deleted by age for up to an hour; check time synchronisation", "from", t.Stamp.UTC(), "to", t.Now.UTC())
	}
	if gap := t.LongestGap(slowInterval); gap.Length() > 0 && !gap.From.Equal(was.gapFrom) {
		is.gapFrom = gap.From
		g.cfg.Logger.Info("this server was stopped, or its clock has jumped ahead; deletions by age may come that much later", "from", gap.From.UTC(), "to", gap.To.UTC())
	}
	return is
}

func (g *Guard) logCorrection() {
	g.mu.Lock()
	by := g.setBack
	isAlone := g.voters.isAlone()
	if len(g.voters.ids) > 0 {
		g.setBack = 0
	}
	g.mu.Unlock()
	if by > 0 && isAlone { // with several voters, due times went by the majority
		g.cfg.Logger.Warn("the clock was set back; jobs that were delayed while it was ahead wait that much longer, unless you start them with logd queue run",
			"by", by.Round(time.Second))
	}
}
