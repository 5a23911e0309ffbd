package membership

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/wait"
)

// How long keepJoined waits between two rounds.
const (
	joinBackoffMin = 200 * time.Millisecond
	joinBackoffMax = 10 * time.Second
)

// Run keeps Members current, announces the tags, and joins the configured addresses. It joins them again whenever no
// other node is alive. It blocks until ctx ends or Close is called, and then returns nil. If this process has to
// yield to another one with the same id, Run returns a *ConflictError. The member answers gossip until Close. Call Run
// once.
func (g *Gossip) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	// These goroutines may block in network calls that take no context. Only Close can interrupt those calls, so Close
	// waits for the goroutines and Run does not.
	for _, work := range []func(context.Context){g.keepJoined, g.keepTagged, g.handleClaims, g.keepSnapshot, g.watchUDP, g.followName} {
		if !g.beginWork() {
			return nil
		}
		go func() {
			defer g.worker.Done()
			work(ctx)
		}()
	}
	g.refresh()
	for {
		select {
		case <-g.dirty:
			g.refresh()
		case err := <-g.ended:
			return err
		case <-g.closing:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

// keepJoined contacts every configured address until it has answered once. One answer in total is
// not enough, since it may come from this process or from another new member.
//
// While no other node is alive, keepJoined retries all configured addresses.
//
// While no other member is alive, it also retries the members in the snapshot. After
// it has found a live member, it also contacts, once, each member of the snapshot that gossip does not show as alive.
// Otherwise, if all nodes came back at new addresses, the proxies would never learn of them.
func (g *Gossip) keepJoined(ctx context.Context) {
	if len(g.RetryJoin())+len(g.rememberedAddrs()) == 0 {
		if g.role == RoleProxy {
			g.log.Warn("gossip.retry_join is empty; waiting for a reload that adds a node's gossip address")
		}
		if !waitFor(ctx, g, g.rejoin) {
			return
		}
	}
	pending := g.unanswered()
	unasked := slices.Clone(g.rememberedAddrs())
	hadPeers := false     // another member was alive in the last round
	var lastLogged string // the last failure that was logged as a warning
	rounds := 0           // since the backoff was last reset
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-g.rejoin:
			pending = g.unanswered()
			rounds = 0
		case <-g.closing:
			return
		case <-ctx.Done():
			return
		}
		if g.keyFile != nil {
			g.keyFile.check()
		}
		if !g.hasLiveNode() { // proxies keep each other alive, even after all nodes were replaced
			pending = slices.Clone(g.RetryJoin())
		}
		alone := !g.hasLiveOthers()
		if alone && hadPeers {
			g.log.Warn("no other member is alive; joining again", "addresses", g.RetryJoin())
			hadPeers, rounds = false, 0
		}
		var failure error
		join := func(addr string) bool {
			if ctx.Err() != nil || len(g.rejoin) > 0 { // dead addresses of an old list must not delay a new one
				return false
			}
			_, err := g.tryJoin([]string{addr})
			if err != nil {
				g.metrics.joinFailures.Inc()
				g.log.Debug("join failed", "address", addr, "err", err)
				failure = err
				if one := errors.Unwrap(err); one != nil {
					failure = one // Serf's list of one error takes three lines
				}
			}
			return err == nil
		}
		pending = slices.DeleteFunc(pending, func(addr string) bool { return join(addr) && g.noteAnswer(addr) })
		joinRemembered := func(addr string) {
			if join(addr) {
				g.log.Info("joined a member of the gossip snapshot", "address", addr)
			}
		}
		for _, addr := range g.rememberedAddrs() {
			if alone && !g.hasLiveOthers() {
				joinRemembered(addr)
			}
		}
		if g.hasLiveOthers() { // one per round: a dead address takes long to fail
			unasked = slices.DeleteFunc(unasked, g.isAliveAt)
			if len(unasked) > 0 {
				joinRemembered(unasked[0])
				unasked = unasked[1:]
			}
		}
		switch {
		case g.hasLiveOthers():
			hadPeers, lastLogged = true, ""
		case failure != nil && failure.Error() != lastLogged:
			lastLogged = failure.Error()
			g.log.Warn("no other member yet, still joining", "addresses", distinct(pending, g.rememberedAddrs()), "err", failure, "hint", joinHint(failure))
		case rounds == 0:
			g.log.Info("no other member yet, still joining", "addresses", g.RetryJoin())
		}
		// Even if nothing is pending, keepJoined checks now and then whether other members are
		// alive.
		rounds++
		if len(unasked) > 0 && g.hasLiveOthers() {
			rounds = 0
		}
		timer.Reset(wait.Jitter(wait.Doubled(joinBackoffMin, rounds, joinBackoffMax)))
	}
}

// distinct returns the sorted union of lists.
func distinct(lists ...[]string) []string {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}

// noteAnswer records that a configured address has answered. It always returns true.
func (g *Gossip) noteAnswer(addr string) bool {
	g.mu.Lock()
	g.answered[addr] = true
	g.mu.Unlock()
	wait.Wake(g.dirty)
	return true
}

// joinHint returns the usual cause of a failed join. A member with another key answers with an error
// about it. A member with another cluster name, or one that requires a key, closes the
// connection.
func joinHint(err error) string {
	switch why := err.Error(); {
	case isWrongKey(err):
		return "is gossip_key the same there?"
	case strings.Contains(why, "EOF"), strings.Contains(why, "reset by peer"), strings.Contains(why, "broken pipe"):
		return "it closed the connection: are gossip_key and the cluster the same there?"
	}
	return "is that member up, and is this its gossip address?"
}

// waitFor blocks until c has a value or is closed. It returns false if ctx or g ends first.
func waitFor[T any](ctx context.Context, g *Gossip, c <-chan T) bool {
	select {
	case <-c:
		return true
	case <-g.closing:
	case <-ctx.Done():
	}
	return false
}

// keepTagged announces changed tags. Only keepTagged calls Serf's SetTags, which blocks for up to
// five seconds until the change has been sent.
func (g *Gossip) keepTagged(ctx context.Context) {
	for waitFor(ctx, g, g.retag) {
		s := g.serf()
		want := *g.wanted.Load()
		if want == s.announced {
			continue
		}
		tags, err := encodeTags(g.role, want)
		if err != nil {
			g.log.Error("cannot encode the new gossip tags; this node keeps the old ones", "err", err)
			continue
		}
		// An error means that the change was not sent in time. It is in effect all the same, and
		// spreads with the next exchange.
		if err := s.SetTags(tags); err != nil {
			g.log.Warn("the new gossip tags spread slowly", "err", err)
		}
		s.announced = want
		wait.Wake(g.dirty)
	}
}
