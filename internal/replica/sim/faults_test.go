package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
)

// inBubble runs f in a bubble.
func inBubble(t *testing.T, f func()) { testutil.Bubble(t, func(*testing.T) { f() }) }

// play runs clients and faults until the time is over or the oracle finds a violation.
func (w *world) play() {
	w.startClients(4)
	w.spawn(w.injectNetworkFaults)
	w.spawn(w.injectCrashes)
	w.spawn(w.injectDiskFaults)
	w.spawn(w.replayRPCs)
	w.spawn(w.sendCraftedCheckpoints)
	w.spawn(w.transferLeadership)
	w.spawn(w.advanceRetention)
	w.spawn(w.changeMembers)
	w.startTopicClients()
	w.pause(w.opt.length)
}

// spawn runs f in a goroutine with its own random source.
func (w *world) spawn(f func(*rand.Rand)) {
	w.streams++
	rng := rand.New(rand.NewPCG(w.opt.seed, 1000+w.streams))
	w.wg.Go(func() {
		f(rng)
	})
}

// startClients starts the producers and readers.
func (w *world) startClients(proxies int) {
	producers := uint64(0)
	next := func() uint64 { // the producers share one bubble, but run on several goroutines
		w.mu.Lock()
		defer w.mu.Unlock()
		producers++
		return producers
	}
	withID := make([]*recentRequests, proxies)
	for i := range withID {
		withID[i] = &recentRequests{}
		w.spawn(func(rng *rand.Rand) {
			(&simProxy{w: w, rng: rng, withID: withID[i/2*2], next: next}).run()
		})
	}
	w.spawn(w.produceAnonymously)
	w.spawn(w.reader)
	w.spawn(w.reader)
}

// injectNetworkFaults causes random network faults.
func (w *world) injectNetworkFaults(rng *rand.Rand) {
	for w.pause(time.Duration(1+rng.IntN(8000)) * time.Millisecond) {
		ids := w.listeners()
		if len(ids) < 2 {
			continue
		}
		n := ids[rng.IntN(len(ids))]
		var links [][2]string
		kind := rng.IntN(7)
		switch kind {
		case 0, 1: // slow, or lossy
			w.degradeLinks(time.Duration(100+rng.IntN(20000))*time.Microsecond, rng.IntN(40)*rng.IntN(4))
		case 2: // a node cannot send
			for _, x := range ids {
				links = append(links, [2]string{n, x})
			}
		case 3: // a node cannot receive
			for _, x := range ids {
				links = append(links, [2]string{x, n})
			}
		case 4: // cut off
			for _, x := range ids {
				links = append(links, [2]string{n, x}, [2]string{x, n})
			}
		case 5: // one link, one way or both
			x := ids[rng.IntN(len(ids))]
			links = append(links, [2]string{n, x})
			if rng.IntN(2) == 0 {
				links = append(links, [2]string{x, n})
			}
		}
		switch {
		case kind == 6: // a node that others cannot connect to, the leader if there is one
			if l := w.leader(); l != nil {
				n = l.id
			}
			for _, x := range ids {
				links = append(links, [2]string{x, n})
			}
			w.o.logEvent(n, "cannot be connected to")
			w.net.blockDials(links...)
		case len(links) > 0:
			w.o.logEvent(n, fmt.Sprintf("loses the links %v", links))
			w.net.hold(links...)
		}
		length := time.Duration(100+rng.IntN(2500)) * time.Millisecond
		if rng.IntN(6) == 0 {
			length *= 12
		}
		if !w.pause(length) {
			return
		}
		w.restoreLinks()
	}
}

// degradeLinks sets the delay of all links, and the rate at which they break.
func (w *world) degradeLinks(delay time.Duration, breaks int) {
	w.o.logEvent("", fmt.Sprintf("links have a delay of %v, and break at the rate %d", delay, breaks))
	w.net.mu.Lock()
	defer w.net.mu.Unlock()
	w.net.delay = delay
	w.net.breaks = breaks
}

func (w *world) restoreLinks() {
	w.o.logEvent("", "links are restored")
	w.net.release()
}

func (w *world) listeners() (ids []string) {
	for _, n := range w.up() {
		ids = append(ids, n.id)
	}
	return ids
}

// injectCrashes takes nodes down, one or all, between operations of a disk or in the
// middle of one, and lets them come back.
func (w *world) injectCrashes(rng *rand.Rand) {
	for w.pause(time.Duration(50+rng.IntN(7000)) * time.Millisecond) {
		up := w.up()
		if len(up) == 0 {
			continue
		}
		n := up[rng.IntN(len(up))]
		if l := w.leader(); l != nil && rng.IntN(3) == 0 {
			n = l
		}
		seed := rng.Uint64()
		down := func(hosts ...*simHost) {
			for i, h := range hosts {
				if seed%3 == 0 {
					h.kill()
				} else {
					h.losePower(seed + uint64(i))
				}
			}
		}
		hit := []*simHost{n.host}
		if rng.IntN(4) == 0 { // the whole site
			hit = hit[:0]
			for _, x := range up {
				hit = append(hit, x.host)
			}
		}
		if rng.IntN(4) > 0 {
			n.faulty.Store(true) // the node may see part of a write fail before it dies
			n.disk.arm("", 1+rng.IntN(40), func() { down(hit...) })
			if !w.pause(time.Duration(rng.IntN(1500)) * time.Millisecond) {
				return
			}
		}
		down(hit...)
		if rng.IntN(6) == 0 { // a longer outage, perhaps until no log has the entries that the node lacks
			w.restartAfter(n.host, time.Duration(2+rng.IntN(40))*time.Second)
			hit = slices.DeleteFunc(hit, func(h *simHost) bool { return h == n.host })
		}
		if !w.pause(time.Duration(rng.IntN(400)) * time.Millisecond) {
			return
		}
		for _, h := range hit {
			if rng.IntN(4) > 0 {
				h.start()
			} else {
				w.restartAfter(h, time.Duration(rng.IntN(4000))*time.Millisecond)
			}
		}
	}
}

// restartAfter starts a machine after a while.
func (w *world) restartAfter(h *simHost, after time.Duration) {
	w.wg.Go(func() {
		if w.pause(after) {
			h.start()
		}
	})
}

// injectDiskFaults makes disks slow, full, broken or stuck. It also suspends whole nodes, by halting their network and
// disk together. It restarts nodes that stop because of these faults.
func (w *world) injectDiskFaults(rng *rand.Rand) {
	for w.pause(time.Duration(500+rng.IntN(15000)) * time.Millisecond) {
		for _, h := range w.all() {
			w.mu.Lock()
			long := h.node == nil && time.Since(h.downSince) > time.Minute
			w.mu.Unlock()
			if long && w.isMember(h.id) {
				h.start()
			}
		}
		up := w.up()
		if len(up) == 0 {
			continue
		}
		n := up[rng.IntN(len(up))]
		w.o.count(func(c *counts) { c.Faults++ })
		kind := rng.IntN(6)
		w.o.logEvent(n.id, []string{"has a full disk", "has a broken disk", "has a stuck disk", "is stopped", "has a slow disk", "has a bad sector"}[kind])
		n.faulty.Store(true)
		switch kind {
		case 0:
			n.disk.full.Store(true)
			if !w.pause(time.Duration(rng.IntN(10000)) * time.Millisecond) {
				return
			}
			n.disk.full.Store(false)
			w.o.logEvent(n.id, "has free space again")
		case 1:
			n.disk.broken.Store(true)
		case 2:
			n.disk.freeze()
			if !w.pause(time.Duration(rng.IntN(8000)) * time.Millisecond) {
				return
			}
			n.disk.thaw()
			w.o.logEvent(n.id, "has a working disk again")
		case 3:
			w.isolate(n)
			n.disk.freeze()
			if !w.pause(time.Duration(rng.IntN(4000)) * time.Millisecond) {
				return
			}
			n.disk.thaw()
			w.restoreLinks()
		case 4:
			n.disk.mu.Lock()
			n.disk.syncTime *= 20
			n.disk.mu.Unlock()
		case 5:
			w.corruptPack(rng, n)
		}
		if rng.IntN(2) == 0 {
			w.restartAfter(n.host, time.Duration(rng.IntN(5000))*time.Millisecond) // in case it stops, or has stopped
		}
	}
}

// isolate blocks all links to and from n.
func (w *world) isolate(n *simNode) {
	var links [][2]string
	for _, x := range w.listeners() {
		links = append(links, [2]string{n.id, x}, [2]string{x, n.id})
	}
	w.net.hold(links...)
}

// playStalls is like world.play, but causes only one kind of fault: a leader hangs in a write and is cut off, so it
// believes that it leads while another leader serves.
func (w *world) playStalls() {
	w.spawn(w.produceAnonymously)
	w.spawn(w.advanceRetention)
	w.startTopicClients()
	for end := time.Now().Add(w.opt.length); time.Now().Before(end) && w.pause(5*time.Second); {
		if n := w.leader(); n != nil {
			w.o.logEvent(n.id, "stalls")
			w.o.count(func(c *counts) { c.Faults++ })
			n.disk.freeze()
			w.pause(300 * time.Millisecond)
			w.isolate(n)
			w.pause(6 * time.Second)
			n.disk.thaw()
			w.restoreLinks()
		}
	}
}

// replayRPCs replays old RPCs.
func (w *world) replayRPCs(rng *rand.Rand) {
	for w.pause(time.Duration(rng.IntN(600)) * time.Millisecond) {
		if !w.holdsReplays.Load() {
			w.net.replayRPC(simCluster)
		}
	}
}

// transferLeadership transfers leadership at random times.
func (w *world) transferLeadership(rng *rand.Rand) {
	for w.pause(time.Duration(1000+rng.IntN(30000)) * time.Millisecond) {
		l := w.leader()
		if l == nil {
			continue
		}
		target := ""
		if voters, _ := w.members(); len(voters) > 0 && rng.IntN(2) == 0 {
			target = voters[rng.IntN(len(voters))]
		}
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		w.o.logEvent(l.id, "hands leadership to "+target)
		if rng.IntN(8) == 0 { // a stop as an operator does it
			_ = l.r.Drain(ctx)
			_ = l.r.Transfer(ctx, "")
			l.host.kill()
			w.restartAfter(l.host, time.Duration(rng.IntN(3000))*time.Millisecond)
		} else {
			_ = l.r.Transfer(ctx, target)
		}
		cancel()
	}
}

// advanceRetention moves the start of the log.
func (w *world) advanceRetention(rng *rand.Rand) {
	for w.pause(time.Duration(500+rng.IntN(6000)) * time.Millisecond) {
		l := w.leader()
		if l == nil {
			continue
		}
		next := l.r.Log().Visible()
		keep := uint64(1) << rng.IntN(9)
		if w.opt.packs {
			keep = 2000 + 16*keep
		}
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		w.o.logEvent(l.id, "is told to delete below position", max(next, keep)-keep)
		if l.r.SetLowest(ctx, record.Position(max(next, keep)-keep)) == nil {
			w.o.count(func(c *counts) { c.Retained++ })
		}
		cancel()
	}
}
