package membership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
)

// How long keepJoined waits between two rounds.
const (
	joinBackoffMin = 200 * time.Millisecond
	joinBackoffMax = 10 * time.Second
)

// RetryJoin returns the addresses that Run joins. The slice must not be changed.
func (g *Gossip) RetryJoin() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.retryJoin
}

// SetRetryJoin replaces the addresses that Run joins. Known members stay. It does not block.
func (g *Gossip) SetRetryJoin(addrs []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if slices.Equal(addrs, g.retryJoin) {
		return
	}
	g.retryJoin = slices.Clone(addrs)
	maps.DeleteFunc(g.responded, func(addr string, _ bool) bool { return !slices.Contains(addrs, addr) })
	wait.Wake(g.rejoin)
	wait.Wake(g.dirty)
}

// rememberedAddrs returns the members from before the start, or the last change of address. The slice must not be changed.
func (g *Gossip) rememberedAddrs() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.remembered
}

// unreached returns a new slice with the addresses of retryJoin that have not responded.
func (g *Gossip) unreached() []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(g.retryJoin), func(addr string) bool { return g.responded[addr] })
}

// Join contacts members and returns how many responded. The error is nil if at least one did. Join
// blocks for up to ten seconds per address.
func (g *Gossip) Join(addrs []string) (int, error) {
	if !g.beginWork() {
		return 0, ErrClosed
	}
	defer g.worker.Done()
	n, err := g.tryJoin(addrs)
	if err != nil {
		return n, fmt.Errorf("join gossip: %w", err)
	}
	return n, nil
}

// tryJoin contacts members, one join at a time. It must not overlap with Leave: if a join ended
// after Leave, the others would believe that this member had come back, and then that it had
// failed.
func (g *Gossip) tryJoin(addrs []string) (int, error) {
	select {
	case g.joining <- struct{}{}:
		defer func() { <-g.joining }()
	case <-g.closing:
		return 0, ErrClosed
	}
	addrs, err := g.resolveAll(addrs)
	if err != nil {
		return 0, err
	}
	stopHedging := g.hedge(addrs)
	defer stopHedging()
	return g.serf().Join(addrs, true)
}

// keepJoined contacts every configured address until it has responded once. One response in total is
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
	pending := g.unreached()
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
			pending = g.unreached()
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
			hadPeers = false
			rounds = 0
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
		pending = slices.DeleteFunc(pending, func(addr string) bool {
			hasJoined := join(addr)
			if hasJoined {
				g.noteResponse(addr)
			}
			return hasJoined
		})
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
			hadPeers = true
			lastLogged = ""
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

// noteResponse records that a configured address has responded.
func (g *Gossip) noteResponse(addr string) {
	g.mu.Lock()
	g.responded[addr] = true
	g.mu.Unlock()
	wait.Wake(g.dirty)
}

// joinHint returns the usual cause of a failed join. A member with another gossip key responds with an error
// about it. A member with another cluster name, or one that requires a gossip key, closes the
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
