package membership

import (
	"context"
	"slices"
	"time"
)

const (
	// udpCheckInterval is the time between two checks whether packets come.
	udpCheckInterval = time.Second
	// udpSilenceLimit is the time without packets after which watchUDP warns. A member probes another at
	// least once a second and gets an answer.
	udpSilenceLimit = 5 * time.Second
)

// watchUDP reports when members are alive and none of their packets arrives. The fault would otherwise
// go unnoticed, since TCP keeps the cluster together. Members still find failures, but tags spread only
// with the full exchanges, one in ten seconds.
func (g *Gossip) watchUDP(ctx context.Context) {
	tick := time.NewTicker(udpCheckInterval)
	defer tick.Stop()
	last := time.Now()
	expectedSince := last // since when packets should have come
	silent := false
	for waitFor(ctx, g, tick.C) {
		now := time.Now()
		// Use the cached member list, since hasLiveOthers could copy a thousand members each second.
		hasOthers := slices.ContainsFunc(g.Members(), func(m Member) bool { return m.ID != g.id && m.State == Alive })
		if !hasOthers || now.Sub(last) > udpSilenceLimit/2 { // a long gap means that this process was paused
			expectedSince = now
		}
		last = now
		if at := g.transport.lastPacketTime(); at.After(expectedSince) {
			expectedSince = at
		}
		was := silent
		silent = now.Sub(expectedSince) >= udpSilenceLimit
		switch {
		case silent && !was:
			g.log.Warn("members are alive, but none of their gossip comes over UDP; gossip continues over TCP, which is slower: is UDP open to this address?",
				"address", g.bound, "for", now.Sub(expectedSince).Round(time.Second))
			g.metrics.udpSilent.Set(1)
		case was && !silent:
			g.log.Info("gossip comes over UDP again", "address", g.bound)
			g.metrics.udpSilent.Set(0)
		}
	}
}
