package membership

import (
	"context"
	"slices"
	"time"
)

const (
	// udpCheck is the time between two checks whether packets come.
	udpCheck = time.Second
	// udpSilence is the time without packets after which watchUDP warns. A member probes another at
	// least once a second and gets an answer.
	udpSilence = 5 * time.Second
)

// watchUDP reports when members are alive and none of their packets arrives. The fault would otherwise
// go unnoticed, since TCP keeps the cluster together. Members still find failures, but tags spread only
// with the full exchanges, one in ten seconds.
func (g *Gossip) watchUDP(ctx context.Context) {
	tick := time.NewTicker(udpCheck)
	defer tick.Stop()
	last := time.Now()
	from := last // since when packets should have come
	silent := false
	for waitFor(ctx, g, tick.C) {
		now := time.Now()
		// Use the cached member list, since hasLiveOthers could copy a thousand members each second.
		hasOthers := slices.ContainsFunc(g.Members(), func(m Member) bool { return m.ID != g.id && m.State == Alive })
		if !hasOthers || now.Sub(last) > udpSilence/2 { // a long gap means that this process was paused
			from = now
		}
		last = now
		if at := g.transport.packetAt(); at.After(from) {
			from = at
		}
		was := silent
		silent = now.Sub(from) >= udpSilence
		switch {
		case silent && !was:
			g.log.Warn("members are alive, but none of their gossip comes over UDP; gossip continues over TCP, which is slower: is UDP open to this address?",
				"address", g.bound, "for", now.Sub(from).Round(time.Second))
			g.metrics.udpSilent.Set(1)
		case was && !silent:
			g.log.Info("gossip comes over UDP again", "address", g.bound)
			g.metrics.udpSilent.Set(0)
		}
	}
}
