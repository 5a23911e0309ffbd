package entry

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/wire/record"
)

// An extension is a field that format 4 or 5 adds to the layouts of format 3. A node of an older version would stop at it. So
// the leader's gate refuses an entry with an extension until the cluster has switched to its format. Every new field needs a
// line in this file.
//
// An entry can have extensions of both formats. The functions here then return one of format 5. If they returned the other,
// a cluster in format 4 would accept the entry. So test for the fields of format 5 first, and combine results with Newest.

// Extension names a feature that needs format 4 or 5, in a user's words. "" stands for none.
type Extension string

const (
	appendOnlyExtension Extension = "append_only"
	rateExtension       Extension = "a rate limit"
	cronExtension       Extension = "cron"
	spanExtension       Extension = "the done token of a batch"
	settledExtension    Extension = "a settled dead letter"
	nameExtension       Extension = "a name that is longer than 128 bytes, begins with punctuation or has a colon"
	partitionsExtension Extension = "a partition"
	lagExtension        Extension = "compaction_lag"
	kafkaExtension      Extension = "Kafka's protocol"
	groupExtension      Extension = "a Kafka group"

	// LargeExtension is a part above MaxBatchBytes. Older nodes could store it, but neither read, back up nor mirror it.
	LargeExtension Extension = "a record above 1 MiB"
	// CompressionExtension is the setting of a topic, or a compressed part.
	// Kafka's compression.type alone is none, since format 4 stores it.
	CompressionExtension Extension = "compression"
	// The next three are settings of a queue.
	uniqueExtension      Extension = "unique"
	skipOverlapExtension Extension = "skip_overlap"
	rateBurstExtension   Extension = "rate_burst"
	// appendTimeExtension is a value that older nodes and mirrors would drop from a topic's Kafka settings.
	appendTimeExtension Extension = "message.timestamp.type=LogAppendTime"
	// wholeConditionExtension is a condition that covers all partitions of its topic.
	wholeConditionExtension Extension = "a condition on a key in all partitions"
	// TombstonesExtension tells a copy or an import which null values are tombstones, or that the last tombstone may expire.
	// In a condition, it tells which of them the lookup has taken for tombstones.
	TombstonesExtension Extension = "the tombstones of a compacted Kafka topic"
	// CheckedCutExtension is a CutCheck, or what a copy or an import must know of the cuts in its source.
	CheckedCutExtension Extension = "the keys that a trim or a size limit has made doubtful"

	// TransactionExtension is a call about a transaction, a part in one, or a topic in which aborts may have left holes.
	TransactionExtension Extension = "Kafka's transactions"

	// RestoreExtension is a change of the link of a restore.
	RestoreExtension Extension = "logd topic restore"
	// erasureTimeExtension is the time by which the table of last erasures remembers one.
	erasureTimeExtension Extension = "the time of an erasure"
)

// format5Extensions lists the extensions that need format 5. All others need format 4.
var format5Extensions = []Extension{
	LargeExtension, uniqueExtension, skipOverlapExtension, rateBurstExtension, appendTimeExtension,
	wholeConditionExtension, TombstonesExtension, CheckedCutExtension, CompressionExtension, TransactionExtension,
	RestoreExtension, erasureTimeExtension,
}

// Format returns the oldest format that has x. For "", that is the format whose layouts the extensions add to.
func (x Extension) Format() int {
	switch {
	case x == "":
		return FormatTables
	case slices.Contains(format5Extensions, x):
		return Format5
	}
	return FormatExtended
}

// Newest returns the first of the extensions that need the highest format.
func Newest(all ...Extension) (newest Extension) {
	for _, x := range all {
		if x.Format() > newest.Format() {
			newest = x
		}
	}
	return newest
}

// finding is the newest extension that a search through an entry has met, and the topic that uses it.
type finding struct {
	extension Extension
	topic     string
}

func (f *finding) note(x Extension, topic string) {
	if x.Format() > f.extension.Format() {
		*f = finding{x, topic}
	}
}

// TopicExtension returns a setting of c that needs format 4 or 5.
func TopicExtension(c record.TopicConfig) Extension { return fieldsExtension(c.NonZero()) }

func fieldsExtension(fields record.TopicFields) Extension {
	switch {
	case fields&record.SetsCompression != 0:
		return CompressionExtension
	case fields&record.SetsAppendOnly != 0:
		return appendOnlyExtension
	case fields&record.SetsPartitions != 0:
		return partitionsExtension
	case fields&record.SetsCompactionLag != 0:
		return lagExtension
	}
	return ""
}

// EssentialConfig returns c without the settings that a backup or a mirror's copy can lack, and still keep the same records. An
// older program is not refused for those. Otherwise the switch to format 5 would stop the backups of Kafka's compressed topics.
func EssentialConfig(c record.TopicConfig) record.TopicConfig {
	c.Compression = record.NoCompression
	return c
}

// SettingsExtension returns one of a topic's Kafka settings that needs format 5.
func SettingsExtension(settings record.KafkaSettings) Extension {
	if settings.HasAppendTime() {
		return appendTimeExtension
	}
	return ""
}

// HolesExtension returns the feature that a partition needs if transactions have used it, or "".
func HolesExtension(hasTransactions bool) Extension {
	if hasTransactions {
		return TransactionExtension
	}
	return ""
}

// NameExtension says whether the name of a topic, cursor or queue needs format 4. An absent name does not.
func NameExtension(name string) Extension {
	if name == "" || record.IsLegacyName(name) {
		return ""
	}
	return nameExtension
}

func consumerNameExtension(c record.Consumer) Extension {
	if c.Queue && len(c.Topic)+len(record.DeadSuffix) > record.MaxLegacyName {
		return nameExtension
	}
	return Newest(NameExtension(c.Topic), NameExtension(c.Name))
}

// Extension returns a feature of p that needs format 4 or 5.
func (p *Progress) Extension() Extension {
	switch {
	case p.Unique:
		return uniqueExtension
	case p.SkipOverlap, p.TickEnd != 0:
		return skipOverlapExtension
	case p.RateBurst != 0:
		return rateBurstExtension
	case !p.Committed.IsZero():
		return groupExtension
	case p.RateLimit != 0, p.RatePeriod != 0:
		return rateExtension
	case p.Cron != "", p.CronZone != "", p.LastTick != 0:
		return cronExtension
	}
	return consumerNameExtension(p.Consumer)
}

// ConsumerExtension returns a feature of a consumer or its pages that needs format 4 or 5.
func ConsumerExtension(p *Progress, pages []jobs.Page) Extension {
	for i := range pages {
		if len(pages[i].Settled) > 0 {
			return Newest(settledExtension, p.Extension())
		}
	}
	return p.Extension()
}

// Extension returns a feature of c that needs format 4 or 5.
func (c *ConsumerChange) Extension() Extension {
	x := ConsumerExtension(&c.Progress, c.Pages)
	if x == "" && c.IsWhole {
		return partitionsExtension
	}
	return x
}

// Extension returns a feature of k that needs format 4 or 5.
func (k *CopiedConsumer) Extension() Extension { return ConsumerExtension(&k.Progress, k.Pages) }

// Extension returns a feature of c that needs format 4 or 5.
func (c *TopicChange) Extension() Extension {
	var origin Extension
	switch {
	case c.HasTransactions:
		origin = TransactionExtension
	case c.AppendOnlyFrom != 0:
		origin = appendOnlyExtension
	case c.IsKafka, c.KafkaSettings != "":
		origin = kafkaExtension
	}
	return Newest(SettingsExtension(c.KafkaSettings), origin, fieldsExtension(c.Fields|c.Config.NonZero()), NameExtension(c.Name))
}

// Extension returns a feature of c that needs format 4 or 5, and the topic that uses it. The switch itself has none.
func (c Control) Extension() (_ Extension, topic string) {
	switch {
	case c.CutChecks() != nil:
		return CheckedCutExtension, ""
	case c.Erase != nil && (c.Erase.Time != 0 || c.Erase.Searched != ""):
		return erasureTimeExtension, ""
	case c.Topic != nil:
		return c.Topic.Extension(), c.Topic.Name
	case c.Consumer != nil:
		return c.Consumer.Extension(), c.Consumer.Topic
	case c.Group != nil, c.GroupDeletion != nil:
		return groupExtension, ""
	case c.Mirror != nil:
		return c.Mirror.extension()
	}
	// Otherwise Cuts and Keep only repeat a configuration that a topic already has. A Swap has CoversPins only after the switch.
	return "", ""
}

func (c *MirrorChange) extension() (_ Extension, topic string) {
	var found finding
	found.note(c.topicExtension())
	for i := range c.Consumers {
		found.note(c.Consumers[i].Extension(), c.Consumers[i].Topic)
	}
	return found.extension, found.topic
}

// Extension returns a feature of the batch's parts or marks that needs format 4 or 5, and the topic that uses it.
func (h *Batch) Extension() (_ Extension, topic string) {
	var found finding
	if h.Call != nil {
		found.note(TransactionExtension, "")
	}
	if h.Offsets != nil {
		found.note(groupExtension, h.Offsets.Offsets[0].Topic)
	}
	for i := range h.Marks {
		found.note(markExtension(&h.Marks[i]), h.Marks[i].Topic)
	}
	for i := range h.Parts {
		found.note(partExtension(&h.Parts[i]))
	}
	return found.extension, found.topic
}

func markExtension(m *record.Mark) Extension {
	if isTick(m) {
		return cronExtension
	}
	return consumerNameExtension(m.Consumer)
}

func partExtension(p *record.Part) (_ Extension, topic string) {
	switch x := extrasOf(p); {
	case p.Refused:
	case p.CopiedFrom != nil, p.Kafka != nil && (p.Kafka.Opened != 0 || p.Kafka.TransactionalID != ""):
		return TransactionExtension, p.Topic
	case p.Frames != nil:
		return CompressionExtension, p.Topic
	case record.IsLarge(len(p.Records)) && p.Kafka == nil: // the leader refuses a Kafka client's itself, as too large
		return LargeExtension, p.Topic
	case p.If != nil && p.If.IsWhole:
		return wholeConditionExtension, p.Topic
	case p.If != nil && p.If.Found.NullsSince != 0:
		return TombstonesExtension, p.Topic
	case p.Kafka != nil:
		return kafkaExtension, p.Topic
	case p.NamesPartition, p.Spread != record.Spread{}:
		return partitionsExtension, p.Topic
	case NameExtension(p.Topic) != "", p.Done != nil && consumerNameExtension(p.Done.Consumer) != "":
		return nameExtension, p.Topic
	case x.span != 0:
		return spanExtension, p.Done.Topic
	case x != partExtras{}:
		return appendOnlyExtension, p.Topic
	case p.Done != nil && isTick(p.Done):
		return cronExtension, p.Topic
	}
	return "", ""
}

// ExtensionOf returns a feature of an encoded entry that needs format 4 or 5, and the topic that uses it.
func ExtensionOf(data []byte) (x Extension, topic string, err error) {
	if IsControl(data) {
		c, err := DecodeControl(data)
		x, topic = c.Extension()
		return x, topic, err
	}
	var found finding
	err = BatchesAsStored(data, func(b *Batch) { found.note(b.Extension()) })
	return found.extension, found.topic, err
}
