package kafkaconf

import (
	"strconv"
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
)

const (
	maxMessageSetting = "max.message.bytes"
	// defaultMessageBytes is Kafka's default: 1 MiB, and the 12 bytes that precede a batch in its log.
	defaultMessageBytes = 1<<20 + 12
)

// SizeLimits is what a topic's max.message.bytes means for Kafka's producers, from format 5 on.
//
//	max.message.bytes   SentBatch   LargeRecord
//	1,000               1,000       0
//	1,048,588 or unset  none        0
//	5 MiB               none        5 MiB
//	10 MiB              none        8 MiB
//
// Kafka limits a batch as it was sent, however far it expands. logd stores records uncompressed, and each reader needs memory
// for the largest one. So a raised limit counts one uncompressed record.
type SizeLimits struct {
	SentBatch   int // the largest batch, as its client has encoded and compressed it; negative: no limit
	LargeRecord int // the largest record; 0: a record must fit a part of 1 MiB
}

// SizeLimitsOf returns the limits of a topic with those settings. It does not allocate, since each batch needs them.
func SizeLimitsOf(settings record.KafkaSettings) SizeLimits {
	given, isGiven := numberIn(settings, maxMessageSetting)
	switch {
	case !isGiven || given < 0 || given == defaultMessageBytes:
		return SizeLimits{SentBatch: -1}
	case given < defaultMessageBytes:
		return SizeLimits{SentBatch: int(given)}
	}
	return SizeLimits{SentBatch: -1, LargeRecord: int(min(given, record.MaxLargeBytes))}
}

func hasLine(settings record.KafkaSettings, name string) bool {
	return strings.HasPrefix(string(settings), name+"=") || strings.Contains(string(settings), "\n"+name+"=")
}

// numberIn returns the number that the settings have for a name, without parsing the others.
func numberIn(settings record.KafkaSettings, name string) (n int64, ok bool) {
	for line := range strings.SplitSeq(string(settings), "\n") {
		if key, value, _ := strings.Cut(line, "="); key == name {
			n, err := strconv.ParseInt(value, 10, 64)
			return n, err == nil
		}
	}
	return 0, false
}
