// Package drift notices nodes whose access policies differ. Each node decides by its own files, so a right that was removed
// everywhere but on one node still works there.
//
// Every node announces the digest of its policy in gossip, and compares it with the others. The result only informs
// operators. No node refuses calls because of it, since nothing tells which policy is the intended one.
package drift

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/logd-io/logd/internal/base/observe/events"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/replica/state/identity"
)

const (
	checkInterval = time.Second
	// noteAfter is how long policies differ before the log mentions it. Files that are copied to all nodes at once take effect sooner.
	noteAfter = 10 * time.Second
	// warnAfter is how long they differ before the log warns, and the pause between its warnings. A change that goes from node to
	// node, with restarts or through Kubernetes' volumes, takes less.
	warnAfter = 15 * time.Minute
)

// Watch announces this node's policy, and compares it with those of the other nodes.
type Watch struct {
	ID    string // this node's id
	Rules interface {
		Digest() string
	}
	Gossip interface {
		Members() []membership.Member
		SetTags(func(*membership.Tags))
	}
	Events *events.Log
	Logger hclog.Logger
}

// comparison has the names of the live nodes.
type comparison struct {
	own      string              // this node's digest
	byDigest map[string][]string // includes this node
}

// compare ignores nodes that are down. They serve no calls, and read their files again when they start.
func (w *Watch) compare() comparison {
	c := comparison{own: w.Rules.Digest()}
	c.byDigest = map[string][]string{c.own: {identity.NameOf(w.ID)}}
	for _, m := range w.Gossip.Members() {
		switch {
		case m.ID == w.ID, m.Role != membership.RoleStorage, m.State != membership.Alive:
		case m.Policy == "": // it has just started
		default:
			c.byDigest[m.Policy] = append(c.byDigest[m.Policy], identity.NameOf(m.ID))
		}
	}
	return c
}

func (c comparison) hasDifference() bool { return len(c.byDigest) > 1 }

// isOutlier returns whether at most half of the nodes with a known policy have this node's.
func (c comparison) isOutlier() bool {
	known := 0
	for _, names := range c.byDigest {
		known += len(names)
	}
	return 2*len(c.byDigest[c.own]) <= known
}

// String lists the digests with their nodes, like "1f0c9a77be02 on node1, node2; none on node3".
func (c comparison) String() string {
	var groups []string
	for _, digest := range slices.Sorted(maps.Keys(c.byDigest)) {
		groups = append(groups, digest+" on "+strings.Join(slices.Sorted(slices.Values(c.byDigest[digest])), ", "))
	}
	return strings.Join(groups, "; ")
}

// Warnings says why another node may now decide a call differently. There are none if the nodes agree.
func (w *Watch) Warnings() (warnings []string) {
	c := w.compare()
	if c.hasDifference() {
		warnings = append(warnings, "the nodes' acl policies differ: "+c.String())
	}
	return warnings
}

// Metric returns the gauge that names the nodes whose policies differ from the majority's.
func (w *Watch) Metric() prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "logd", Subsystem: "acl", Name: "policy_differs",
		Help: "1 while at most half of the live nodes have this node's acl policy. Nodes of releases that report none do not count.",
	}, func() float64 {
		if w.compare().isOutlier() {
			return 1
		}
		return 0
	})
}

// Run announces the digest and logs lasting differences, until ctx ends.
func (w *Watch) Run(ctx context.Context) error {
	tick := wait.NewTicker(checkInterval)
	defer tick.Stop()
	var announced string
	var current difference
	for {
		c := w.compare()
		if c.own != announced {
			announced = c.own
			w.Gossip.SetTags(func(t *membership.Tags) { t.Policy = c.own })
		}
		current = w.log(current, c)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

// difference is a period in which the policies differ. It is zero while they agree.
type difference struct {
	began, warnAt time.Time
	isNoted       bool
}

// log writes the lines that are due for a comparison, and returns the updated difference.
func (w *Watch) log(d difference, c comparison) difference {
	now := time.Now()
	switch {
	case !c.hasDifference():
		if d.isNoted {
			w.Logger.Info("the live nodes have the same acl policy again", "digest", c.own)
		}
		return difference{}
	case d.began.IsZero():
		return difference{began: now, warnAt: now.Add(warnAfter)}
	case !d.isNoted && now.Sub(d.began) >= noteAfter:
		d.isNoted = true
		w.Logger.Info("the nodes' acl policies differ, which is normal during a change", "policies", c.String())
	case !now.Before(d.warnAt):
		d.warnAt = now.Add(warnAfter)
		w.Logger.Warn("the nodes' acl policies still differ; give all nodes the same acl files and settings",
			"policies", c.String(), "for", now.Sub(d.began).Round(time.Minute))
		w.Events.Addf("acl", events.Warning, "", "the nodes' acl policies differ: %s", c)
	}
	return d
}
