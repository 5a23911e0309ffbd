package machine

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	"github.com/logd-io/logd/internal/wire/record"
)

// From format 5 on, a topic with Kafka's compression.type=zstd has the native compression too, in all its partitions. Kafka's
// setting can arrive alone: from before the switch, in an entry that was in flight during it, or from an older mirror.

// withKafkaCompression returns c with the compression that Kafka's settings ask for, if the cluster's format has that.
func (s *topics) withKafkaCompression(c record.TopicConfig, settings record.KafkaSettings) record.TopicConfig {
	if s.Format < entry.Format5 {
		return c
	}
	return kafkaconf.AdoptCompression(c, settings)
}

// adoptCompression follows a change of the named topic's Kafka settings.
func (s *topics) adoptCompression(name string) {
	first := s.byName(record.BaseTopic(name))
	if s.Format >= entry.Format5 && first != nil && kafkaconf.AsksForCompression(first.KafkaSettings) {
		s.compressRows(first.Name)
	}
}

// adoptAllCompression is the compression's part of the switch to format 5.
func (s *topics) adoptAllCompression() {
	for _, t := range slices.Collect(s.byID.All) {
		if !kafkaconf.AsksForCompression(t.KafkaSettings) {
			continue
		}
		if t.IsCopy() {
			// The setting came from the source. Otherwise the copy would take it for its own, and keep it after the source drops it.
			s.byID.Edit(t.ID).Origin.Config.Compression = record.Zstd
		}
		s.compressRows(t.Name)
	}
}

func (s *topics) compressRows(base string) {
	for _, t := range s.rowsOf(base) {
		if t.Config.Compression != record.Zstd {
			s.byID.Edit(t.ID).Config.Compression = record.Zstd
		}
	}
}
