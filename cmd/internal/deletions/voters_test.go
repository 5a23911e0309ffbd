package deletions

import (
	"cmp"
	"slices"
	"time"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file has the manual's rules for the voters' files: "retain" and "topic" in docs/ops/configuration.md.

// reportDelay is how long a leader may take to hear of a follower's reload.
const reportDelay = 3 * time.Second

// view is how one voter's file would treat a topic.
type view struct {
	record.TopicConfig
	cluster config.Retain
}

var keyModes = map[string]record.KeyMode{"history": record.KeysHistory, "newest": record.KeysNewest}

var compressions = map[string]record.Compression{"none": record.NoCompression, "zstd": record.Zstd}

func blockOf(file *config.Node, topic string) (block config.Topic, exists bool) {
	for _, b := range file.Declared {
		if b.Name == record.BaseTopic(topic) {
			return b, true
		}
	}
	return config.Topic{Name: topic}, false
}

// withBlock returns c with the settings that a file declares for the topic. A block leaves alone what it does not set.
func withBlock(c record.TopicConfig, file *config.Node, topic string) record.TopicConfig {
	b, _ := blockOf(file, topic)
	c.RetainAge = cmp.Or(b.RetainAge, c.RetainAge)
	c.RetainSize = cmp.Or(int64(b.RetainSize), c.RetainSize)
	c.KeepUnfinished = b.KeepUnfinished || c.KeepUnfinished
	c.Keys = cmp.Or(keyModes[b.Keys], c.Keys)
	c.TombstoneAge = cmp.Or(b.TombstoneAge, c.TombstoneAge)
	c.AppendOnly = b.AppendOnly || c.AppendOnly
	c.Partitions = max(uint32(b.Partitions), c.Partitions)
	c.CompactionLag = cmp.Or(b.CompactionLag, c.CompactionLag)
	if compression, isSet := compressions[b.Compression]; isSet {
		c.Compression = compression
	}
	return c
}

// filesOf returns the voter's files by which a leader may have gone since the last check.
func (m *model) filesOf(v *voter) []*config.Node {
	files := []*config.Node{v.file}
	if len(m.leaders) > 1 || m.leaders[0] != v {
		for _, e := range v.earlier {
			files = append(files, e.file)
		}
	}
	return files
}

func (m *model) anyAccepts(voters []*voter, accepts func(*config.Node) bool) bool {
	return slices.ContainsFunc(voters, func(v *voter) bool { return slices.ContainsFunc(m.filesOf(v), accepts) })
}

// isAgreed reports whether the leader and a majority accept something.
func (m *model) isAgreed(accepts func(*config.Node) bool) bool {
	if !m.anyAccepts(m.leaders, accepts) {
		return false
	}
	accepting := filter(m.voters, func(v *voter) bool { return slices.ContainsFunc(m.filesOf(v), accepts) })
	return len(accepting) > len(m.voters)/2
}

// agreedCauses applies a rule for each voter: "A leader deletes only what a majority of voters would delete."
func (m *model) agreedCauses(t *topic, rule func(view) []cause) (all []cause) {
	isAgreed := m.isAgreed(func(file *config.Node) bool {
		c := withBlock(t.config, file, t.name)
		if t.config.AppendOnly && t.breaksProtection(c) {
			c = t.config // no majority can overrule the property
		}
		causes := rule(view{c, file.Retain})
		all = append(all, causes...)
		return len(causes) > 0
	})
	if !isAgreed {
		return nil
	}
	return all
}

// mayDeclare reports whether the topic blocks can have changed a topic's settings to c.
func (m *model) mayDeclare(t *topic, c record.TopicConfig) bool {
	// Each function gives a setting as a limit: a lower one keeps less, and 0 is none, except for the lag.
	limits := map[string]func(record.TopicConfig) int64{
		"RetainAge":     func(c record.TopicConfig) int64 { return int64(c.RetainAge) },
		"RetainSize":    func(c record.TopicConfig) int64 { return c.RetainSize },
		"TombstoneAge":  func(c record.TopicConfig) int64 { return int64(c.TombstoneAge) },
		"CompactionLag": func(c record.TopicConfig) int64 { return int64(c.CompactionLag) },
		"Keys": func(c record.TopicConfig) int64 {
			return map[record.KeyMode]int64{record.KeysNewest: 1, record.KeysHistory: 2}[c.Keys]
		},
	}
	for _, field := range differences(t.config, c) {
		if field == "Compression" { // "The leader's block decides, without a majority."
			if !m.anyAccepts(m.leaders, func(file *config.Node) bool { return withBlock(t.config, file, t.name).Compression == c.Compression }) {
				return false
			}
			continue
		}
		block := func(file *config.Node) record.TopicConfig { return withBlock(record.TopicConfig{}, file, t.name) }
		isDeclared := m.anyAccepts(m.voters, func(file *config.Node) bool { return fieldOf(block(file), field).Equal(fieldOf(c, field)) })
		if !isDeclared || fieldOf(c, field).IsZero() {
			return false
		}
		if field == "AppendOnly" && !m.isAgreed(func(file *config.Node) bool { return block(file).AppendOnly }) {
			return false
		}
		if field == "Partitions" && !(t.canGrow(c) && m.isAgreed(func(file *config.Node) bool { return block(file).Partitions >= c.Partitions })) {
			return false
		}
		limit := limits[field]
		if limit == nil || (limit(t.config) > 0 || field == "CompactionLag") && limit(c) > limit(t.config) {
			continue // to keep more needs no majority
		}
		if !m.isAgreed(func(file *config.Node) bool { return limit(block(file)) > 0 && limit(block(file)) <= limit(c) }) {
			return false
		}
	}
	return !t.breaksProtection(c)
}

func (m *model) areFilesEqual() bool {
	first := m.voters[0].file
	return !slices.ContainsFunc(m.voters, func(v *voter) bool {
		return len(v.earlier) > 0 || v.file.Retain != first.Retain || !slices.Equal(v.file.Declared, first.Declared)
	})
}

// isSettled reports whether all voters have the same retention, and their blocks are in force. Otherwise deletions may pause.
func (m *model) isSettled() bool {
	for _, t := range m.topics {
		if withBlock(t.config, m.voters[0].file, t.name) != t.config {
			return false
		}
	}
	return m.areFilesEqual()
}

// canHave reports whether a topic may get those settings.
func (m *model) canHave(t *topic, c record.TopicConfig) bool {
	switch {
	case t.breaksProtection(c), c.Partitions != t.config.Partitions && !t.canGrow(c):
		return false
	case c.KeepUnfinished && c.RetainSize == 0, c.AppendOnly && t.transaction != nil:
		return false
	case c.Keys == record.KeysNewest:
		return len(m.queuesOf(t.base())) == 0 && !c.KeepUnfinished
	}
	return c.Keys != record.NoKeys || t.config.Keys == record.NoKeys
}
