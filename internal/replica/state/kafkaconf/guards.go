package kafkaconf

import (
	"math"

	"github.com/logd-io/logd/internal/wire/record"
)

// From format 5 on, these settings and max.message.bytes refuse the batches of Kafka's producers. Only a value that a topic was
// given refuses anything. So each has a default that allows all that logd can store, and a tool may write that back.
const (
	beforeSetting       = "message.timestamp.before.max.ms"
	afterSetting        = "message.timestamp.after.max.ms"
	decompressedSetting = "max.decompressed.message.bytes"

	defaultDecompressedBytes = 2147483639
)

// Guards is what a topic demands of each record of Kafka's producers.
type Guards struct {
	// Before and After are how many milliseconds a timestamp may lie before and after the leader's clock.
	Before, After int64
	// Decompressed is the size of the largest record in a compressed batch.
	Decompressed int64
}

// NoGuards lets every record pass.
var NoGuards = Guards{Before: math.MaxInt64, After: math.MaxInt64, Decompressed: defaultDecompressedBytes}

// GuardsOf returns the guards of a topic with those settings. It does not allocate, since each batch needs them.
func GuardsOf(settings record.KafkaSettings) Guards {
	g := NoGuards
	g.Decompressed = limitIn(settings, decompressedSetting, g.Decompressed)
	if !settings.HasAppendTime() { // otherwise the records' own timestamps are not kept, and Kafka ignores the bounds too
		g.Before = limitIn(settings, beforeSetting, g.Before)
		g.After = limitIn(settings, afterSetting, g.After)
	}
	return g
}

func limitIn(settings record.KafkaSettings, name string, fallback int64) int64 {
	if n, isGiven := numberIn(settings, name); isGiven && n >= 0 {
		return n
	}
	return fallback
}

// MinInSync returns the topic's min.insync.replicas, or 0 if it was given none.
func (t Topic) MinInSync() int { return lineValue(t.Pairs, minInSync) }
