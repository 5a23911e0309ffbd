// Package topicconfig describes a topic's settings for the commands' output, and what a change of them deletes.
package topicconfig

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/record"
)

// Properties are a topic's settings in the output of all commands. The JSON of a topic embeds them, whether the topic
// is in a cluster, a stopped node or a backup.
type Properties struct {
	Retain         float64 `json:"retain_seconds"` // without this, a size, keys and append_only, the cluster's retention applies
	RetainSize     int64   `json:"retain_bytes"`
	KeepUnfinished bool    `json:"keep_unfinished"`
	Keys           string  `json:"keys,omitempty"`
	TombstoneAge   float64 `json:"tombstone_seconds,omitempty"`
	AppendOnly     bool    `json:"append_only,omitempty"`
	Partitions     uint32  `json:"partitions,omitempty"`
	CompactionLag  float64 `json:"compaction_lag_seconds,omitempty"`
	Compression    string  `json:"compression,omitempty"`
}

// New converts c.
func New(c record.TopicConfig) Properties {
	out := Properties{
		Retain: c.RetainAge.Seconds(), RetainSize: c.RetainSize, KeepUnfinished: c.KeepUnfinished, TombstoneAge: c.TombstoneAge.Seconds(),
		AppendOnly: c.AppendOnly, Partitions: c.Partitions, CompactionLag: c.CompactionLag.Seconds(),
	}
	if c.Keys != record.NoKeys {
		out.Keys = c.Keys.String()
		out.TombstoneAge = c.EffectiveTombstoneAge().Seconds()
	}
	if c.Compression != record.NoCompression {
		out.Compression = c.Compression.String()
	}
	return out
}

// RetainText returns the topic's own retention as one word, like "7d,1GiB,unfinished,keys=history". It is empty if there is none.
func (c Properties) RetainText() string {
	text := c.limits()
	if c.Keys != "" {
		text += ",keys=" + c.Keys
	}
	if c.AppendOnly {
		text += ",append-only"
	}
	return strings.TrimPrefix(text, ",")
}

func (c Properties) limits() string {
	text := cli.AgeText(c.Retain)
	if c.RetainSize > 0 {
		text += "," + syntax.ExactSize(c.RetainSize)
	}
	if c.KeepUnfinished {
		text += ",unfinished"
	}
	return strings.TrimPrefix(text, ",")
}

// Facts returns the properties for people.
func (c Properties) Facts() []cli.Fact {
	text := strings.NewReplacer(",unfinished", ", and all unfinished jobs", ",", ", up to ").Replace(c.limits())
	if c.Keys != "" || c.AppendOnly {
		text = cmp.Or(text, "without a limit")
	}
	facts := []cli.Fact{{Name: "Retain", Value: cmp.Or(text, "as the cluster does")}}
	if c.Keys != "" {
		facts = append(facts, cli.Fact{Name: "Keys", Value: c.Keys}, cli.Fact{Name: "Tombstones", Value: "kept for " + cli.AgeText(c.TombstoneAge)})
	}
	if c.CompactionLag > 0 {
		facts = append(facts, cli.Fact{Name: "Compaction Lag", Value: cli.AgeText(c.CompactionLag)})
	}
	if c.Partitions > 0 {
		facts = append(facts, cli.Fact{Name: "Partitions", Value: fmt.Sprint(c.Partitions)})
	}
	if c.Compression != "" {
		facts = append(facts, cli.Fact{Name: "Compression", Value: c.Compression})
	}
	return facts
}
