package mirror

import (
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

// hasOutdatedAppendOnlyFrom reports whether the source has cleared append_only and set it again since the last binding.
func (p *pair) hasOutdatedAppendOnlyFrom() bool {
	return apiconf.FromNode(p.target).AppendOnly && p.source.GetAppendOnlyFrom() > p.target.GetAppendOnlyFrom()
}

// agreesOnAppendOnly reports whether the topics of a message are append-only just as the survey has seen them. Otherwise
// a copy could vouch for writers that a client has made up.
func (c *comparison) agreesOnAppendOnly(resp *nodev1.ReadResponse) bool {
	surveyed := func(name string) *nodev1.MirrorTopic {
		if p := c.find(name); p != nil {
			return p.source
		}
		return nil
	}
	isAnnounced := map[uint64]bool{}
	for _, t := range resp.GetTopics() {
		was := surveyed(t.GetName())
		if apiconf.FromNode(t).AppendOnly != apiconf.FromNode(was).AppendOnly || t.GetAppendOnlyFrom() != was.GetAppendOnlyFrom() {
			return false
		}
		isAnnounced[t.GetId()] = true
	}
	for _, b := range resp.GetBatches() {
		if apiconf.FromNode(surveyed(b.GetTopic())).AppendOnly && !isAnnounced[b.GetTopicId()] {
			return false
		}
	}
	return true
}
