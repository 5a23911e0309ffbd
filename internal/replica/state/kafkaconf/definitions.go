package kafkaconf

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Type is the type of a setting, with its number in Kafka's protocol.
type Type int8

const (
	typeBoolean Type = 1
	typeString  Type = 2
	typeInt     Type = 3
	typeLong    Type = 5
	typeDouble  Type = 6
	typeList    Type = 7
)

// The settings that have an effect, or that limit such a setting.
const (
	cleanupPolicy   = "cleanup.policy"
	retentionMs     = "retention.ms"
	retentionBytes  = "retention.bytes"
	tombstoneMs     = "delete.retention.ms"
	minCompactionMs = "min.compaction.lag.ms"
	maxCompactionMs = "max.compaction.lag.ms"
)

// record.AppendTimeSetting is the line with this name and this value. Formats before 5 do not know the value.
const (
	timestampType = "message.timestamp.type"
	logAppendTime = "LogAppendTime"
)

// minInSync has no effect, but bounds the replication factor that a topic shows by default.
const minInSync = "min.insync.replicas"

const maxLong = "9223372036854775807"

// domain is the set of a setting's values.
type domain struct {
	typ Type
	// normalize returns a value as Kafka shows it. The result has no line break.
	normalize func(value string) (string, error)
}

type definition struct {
	name     string
	fallback string
	domain
}

// definitions are the topic settings of Kafka 4.4, sorted by name.
var definitions = []definition{
	{cleanupPolicy, "delete", domain{typeList, normalizePolicy}},
	{"compression.gzip.level", "-1", domain{typeInt, normalizeGzipLevel}},
	{"compression.lz4.level", "9", between(typeInt, 1, 17)},
	{compressionType, "producer", oneOf("uncompressed", zstd, "lz4", "snappy", "gzip", "producer")},
	{"compression.zstd.level", "3", between(typeInt, -131072, 22)},
	{tombstoneMs, "86400000", longFrom(0)},
	{"errors.deadletterqueue.group.enable", "false", boolean},
	{"file.delete.delay.ms", "60000", longFrom(0)},
	{"flush.messages", maxLong, longFrom(1)},
	{"flush.ms", maxLong, longFrom(0)},
	{"follower.replication.throttled.replicas", "", domain{typeList, normalizeReplicas}},
	{"index.interval.bytes", "4096", intFrom(0)},
	{"leader.replication.throttled.replicas", "", domain{typeList, normalizeReplicas}},
	{"local.retention.bytes", "-2", longFrom(-2)},
	{"local.retention.ms", "-2", longFrom(-2)},
	{maxCompactionMs, maxLong, longFrom(1)},
	{decompressedSetting, strconv.Itoa(defaultDecompressedBytes), between(typeInt, 1, defaultDecompressedBytes)},
	{maxMessageSetting, strconv.Itoa(defaultMessageBytes), intFrom(0)},
	{afterSetting, maxLong, longFrom(0)}, // Kafka's default of an hour does not apply
	{beforeSetting, maxLong, longFrom(0)},
	{timestampType, "CreateTime", oneOf("CreateTime", logAppendTime)},
	{"min.cleanable.dirty.ratio", "0.5", domain{typeDouble, normalizeRatio}},
	{minCompactionMs, "0", longFrom(0)},
	{minInSync, "1", intFrom(1)},
	{"preallocate", "false", boolean},
	{"remote.copy.lag.bytes", "-1", longFrom(-1)},
	{"remote.copy.lag.ms", "0", longFrom(-1)},
	{"remote.log.copy.disable", "false", boolean},
	{"remote.log.delete.on.disable", "false", boolean},
	{"remote.storage.enable", "false", boolean},
	{retentionBytes, "-1", longFrom(math.MinInt64)},
	{retentionMs, "-1", longFrom(-1)},
	{segmentBytes, strconv.Itoa(defaultSegmentBytes), intFrom(1 << 20)},
	{"segment.index.bytes", "10485760", intFrom(4)},
	{"segment.jitter.ms", "0", longFrom(0)},
	{segmentMs, strconv.Itoa(defaultSegmentMs), longFrom(1)},
	{"unclean.leader.election.enable", "false", boolean},
}

func lookUp(name string) (definition, bool) {
	i, ok := slices.BinarySearchFunc(definitions, name, func(d definition, name string) int { return strings.Compare(d.name, name) })
	if !ok {
		return definition{}, false
	}
	return definitions[i], true
}

func intFrom(low int64) domain { return between(typeInt, low, math.MaxInt32) }

func longFrom(low int64) domain { return between(typeLong, low, math.MaxInt64) }

func between(typ Type, low, high int64) domain {
	return domain{typ, func(value string) (string, error) {
		n, err := strconv.ParseInt(value, 10, 64)
		if err != nil || n < low || n > high {
			return "", fmt.Errorf("must be a whole number from %d to %d", low, high)
		}
		return strconv.FormatInt(n, 10), nil
	}}
}

func oneOf(values ...string) domain {
	return domain{typeString, func(value string) (string, error) {
		if !slices.Contains(values, value) {
			return "", errors.New("must be " + strings.Join(values, " or "))
		}
		return value, nil
	}}
}

var boolean = domain{typeBoolean, func(value string) (string, error) {
	return oneOf("true", "false").normalize(strings.ToLower(value))
}}

func normalizeGzipLevel(value string) (string, error) {
	level, err := between(typeInt, -1, 9).normalize(value)
	if err != nil || level == "0" {
		return "", errors.New("must be -1, or from 1 to 9")
	}
	return level, nil
}

func normalizeRatio(value string) (string, error) {
	ratio, err := strconv.ParseFloat(value, 64)
	if err != nil || !(ratio >= 0 && ratio <= 1) {
		return "", errors.New("must be a number from 0 to 1")
	}
	text := strconv.FormatFloat(ratio, 'f', -1, 64)
	if !strings.Contains(text, ".") {
		text += ".0"
	}
	return text, nil
}

func normalizePolicy(value string) (string, error) {
	items := splitList(value)
	if len(items) == 0 || slices.ContainsFunc(items, func(item string) bool { return item != "compact" && item != "delete" }) {
		return "", errors.New("must be compact, delete or both; retention.ms=-1 keeps all records")
	}
	return strings.Join(items, ","), nil
}

var replicaList = regexp.MustCompile(`^(|\*|\d+:\d+(,\d+:\d+)*)$`)

func normalizeReplicas(value string) (string, error) {
	value = strings.Join(splitList(value), ",")
	if !replicaList.MatchString(value) {
		return "", errors.New("must be *, or partitions with brokers, like 0:1,1:1")
	}
	return value, nil
}

// splitList returns the distinct items of a list.
func splitList(value string) (items []string) {
	if value == "" {
		return nil
	}
	for item := range strings.SplitSeq(value, ",") {
		item = strings.TrimSpace(item)
		if !slices.Contains(items, item) {
			items = append(items, item)
		}
	}
	return items
}
