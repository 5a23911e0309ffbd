package membership

import (
	"context"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
)

const (
	// udpCheckInterval is the time between two checks whether packets come.
	udpCheckInterval = time.Second
	// udpSilenceLimit is the time without packets after which watchUDP warns. A member probes another at
	// least once a second and gets a response.
	udpSilenceLimit = 5 * time.Second
)

// watchUDP reports when members are alive and none of their packets arrives. The fault would otherwise
// go unnoticed, since TCP keeps the cluster together. Members still find failures, but tags spread only
// with the full exchanges, one in ten seconds.
func (g *Gossip) watchUDP(ctx context.Context) {
	tick := wait.NewTicker(udpCheckInterval)
	defer tick.Stop()
	last := time.Now()
	expectedSince := last // since when packets should have come
	silent := false
	var warnedAt time.Time // zero if no warning waits for a packet
	for waitFor(ctx, g, tick.C) {
		now := time.Now()
		// Use the cached member list, since hasLiveOthers could copy a thousand members each second.
		hasOthers := slices.ContainsFunc(g.Members(), func(m Member) bool { return m.ID != g.id && m.State == Alive })
		if !hasOthers || now.Sub(last) > udpSilenceLimit/2 { // a long gap means that this process was paused
			expectedSince = now
		}
		last = now
		packetAt := g.transport.lastPacketTime()
		if packetAt.After(expectedSince) {
			expectedSince = packetAt
		}
		switch {
		case !warnedAt.IsZero() && packetAt.After(warnedAt):
			g.log.Info("gossip comes over UDP again", "address", g.bound)
			silent = false
			warnedAt = time.Time{}
			g.metrics.udpSilent.Set(0)
		case !hasOthers: // no packets are expected, which says nothing about UDP
			silent = false
			g.metrics.udpSilent.Set(0)
		case !silent && now.Sub(expectedSince) >= udpSilenceLimit:
			g.log.Warn("members are alive, but none of their gossip comes over UDP; gossip continues over TCP, which is slower: is UDP open to this address?",
				"address", g.bound, "for", now.Sub(expectedSince).Round(time.Second))
			silent = true
			warnedAt = now
			g.metrics.udpSilent.Set(1)
		}
	}
}
