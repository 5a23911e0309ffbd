package mirror

import (
	"cmp"
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file decides about settings that the target's format lacks. A topic stops if its copy would keep other records.
// Otherwise the records matter more: they flow without the setting, and the status reports that.

// storableFormat returns the newest format that both this program and the target know.
func storableFormat(target *nodev1.Description) uint32 {
	return min(max(target.GetFormat(), entry.FormatTopics), entry.NewestFormat)
}

func (c *comparison) storesExtensions() bool { return c.target.GetFormat() >= entry.FormatExtended }

// stopInexpressible stops a topic whose copy in an older target would lose records, or keep deleted keys.
func (c *comparison) stopInexpressible(p *pair) {
	mayBeBound := p.state == New || p.state == Outdated || p.state == Gap
	if stateOf(c.link) == entry.Promote || !mayBeBound && !p.isFlowing() {
		return
	}
	x := entry.Newest(
		entry.RowExtension(p.name, entry.EssentialConfig(apiconf.FromNode(p.source)), ""),
		entry.SizeExtension(p.source.GetLargestPart()),
		entry.HolesExtension(p.source.GetHasTransactions()),
		entry.SettingsExtension(record.KafkaSettings(p.source.GetKafkaSettings())),
	)
	if x != "" && int(c.target.GetFormat()) < x.Format() {
		p.stop(Refused, "%s needs format %d: %s", x, x.Format(), upgradeAdvice)
	} else if setting := settingOfFormat3(p.source); setting != "" && !c.hasJobs() {
		p.stop(Refused, "%s needs format 3: %s", setting, upgradeAdvice)
	}
}

// droppedSetting describes a setting that a flowing copy lacks, or returns "".
func (c *comparison) droppedSetting(p *pair) string {
	if !p.isFlowing() {
		return ""
	}
	if p.source.GetRetainBytes() != 0 && !c.hasJobs() {
		return fmt.Sprintf("topic %q: its copy lacks retain_size, which needs format 3: %s", p.name, upgradeAdvice)
	}
	if c.storesExtensions() {
		return c.droppedQueueSetting(p)
	}
	return cmp.Or(c.droppedConsumer(p), c.droppedQueueSetting(p), p.droppedCommit())
}

func (c *comparison) droppedQueueSetting(p *pair) string {
	for _, q := range p.source.GetQueues() {
		k, _ := entry.DecodeCopiedConsumer(q.GetHead()) // changesOf reports the error
		if x := k.Progress.Extension(); x != "" && int(c.target.GetFormat()) < x.Format() {
			return fmt.Sprintf("topic %q: the copy of queue %q lacks %s, which needs format %d: %s", p.name, k.Name, x, x.Format(), upgradeAdvice)
		}
	}
	return ""
}

// fitQueue removes the settings that the target cannot store. droppedSetting reports them.
func (c *comparison) fitQueue(k *entry.CopiedConsumer) {
	if c.target.GetFormat() < entry.Format5 {
		k.QueueConfig = k.With(record.QueueConfig{}, record.SetsUnique|record.SetsSkipOverlap|record.SetsRateBurst)
		k.TickEnd = 0
	}
	if !c.storesExtensions() {
		k.QueueConfig = k.With(record.QueueConfig{}, record.SetsRateLimit|record.SetsRatePeriod|record.SetsCron|record.SetsCronZone)
		k.LastTick = 0
	}
}

// hasOutdatedAppendOnlyFrom reports whether the source has cleared append_only and set it again since the last binding.
func (p *pair) hasOutdatedAppendOnlyFrom() bool {
	return p.target.GetAppendOnly() && p.source.GetAppendOnlyFrom() > p.target.GetAppendOnlyFrom()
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
		if t.GetAppendOnly() != was.GetAppendOnly() || t.GetAppendOnlyFrom() != was.GetAppendOnlyFrom() {
			return false
		}
		isAnnounced[t.GetId()] = true
	}
	for _, b := range resp.GetBatches() {
		if surveyed(b.GetTopic()).GetAppendOnly() && !isAnnounced[b.GetTopicId()] {
			return false
		}
	}
	return true
}
