package mirror

import (
	"fmt"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// The functions of this file describe why a promotion would not do what the operator expects, although the
// target has caught up. Each returns nil if it finds no reason.

// unfollowed names the configured patterns that no mirror has added to the link.
func (c *comparison) unfollowed(configured []string) []string {
	var missing []string
	for _, p := range configured {
		if !entry.Patterns(c.link.GetPatterns()).Match(p) { // a * in p matches only a * of the link
			missing = append(missing, p)
		}
	}
	if missing == nil || stateOf(c.link) == entry.Promote {
		return nil
	}
	return []string{fmt.Sprintf("the target does not follow %s of the configuration: a mirror with this configuration has to run before a promotion", strings.Join(missing, " "))}
}

// otherSources names the links that would still keep clients from writing the topics in the target.
func (c *comparison) otherSources() []string {
	return c.conflictingLinks(c.target, c.link.GetPeer(), entry.Follow,
		"the target also follows cluster %[1]s for topic %[2]q, and refuses producers until logd mirror promote -cluster %[1]s ends that (with -force, if that cluster is gone)")
}

// otherTargets names the clusters that have taken the topics over from the source, or are about to.
func (c *comparison) otherTargets() []string {
	return c.conflictingLinks(c.source, c.target.GetClusterId(), entry.Seal,
		"the source is sealed for cluster %s, which may have taken over topic %q: the two would have different records at the same offsets")
}

// conflictingLinks returns a message for each link of d that has the given state and covers a topic of c, except the
// link to peer. The format takes the link's peer and the name of one covered topic.
func (c *comparison) conflictingLinks(d *nodev1.Description, peer string, state entry.MirrorOp, format string) (found []string) {
	named := map[string]bool{}
	for _, p := range c.pairs {
		if l := otherLink(d, peer, state, p.name); l != nil && !named[l.GetPeer()] {
			named[l.GetPeer()] = true
			found = append(found, fmt.Sprintf(format, l.GetPeer(), p.name))
		}
	}
	return found
}
