package admit

import (
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
	"github.com/logd-io/logd/internal/wire/record"
)

// kafkaGuards checks each record in one batch of a Kafka client.
type kafkaGuards struct {
	kafkaconf.Guards
	stamp int64 // the timestamp that the leader has given to the records without one, in unix ns
}

// guardsFor returns the guards of a topic with those settings.
func guardsFor(settings record.KafkaSettings, stamp int64) kafkaGuards {
	return kafkaGuards{Guards: kafkaconf.GuardsOf(settings), stamp: stamp}
}

// check returns a *record.InvalidError for the first record of a group that a guard refuses.
func (g kafkaGuards) check(group []record.Part) error {
	if g.Guards == kafkaconf.NoGuards {
		return nil
	}
	// Producers' clocks are compared with the wall clock. After that has jumped back, the stamp stays ahead of it for a while.
	now := time.Now().UnixMilli()
	limitsSize := group[0].Kafka.IsCompressed && g.Decompressed != kafkaconf.NoGuards.Decompressed
	first, _, _ := record.Cut(group[0].Records)
	baseMillis := g.sentMillis(first)
	index := 0
	for i := range group {
		for rest := group[i].Records; len(rest) > 0; index++ {
			var rec []byte
			rec, rest, _ = record.Cut(rest)
			if limitsSize {
				if size := sentRecordBytes(rec, index, g.sentMillis(rec)-baseMillis); int64(size) > g.Decompressed {
					return &record.InvalidError{Field: "records", Why: fmt.Sprintf("record %d has %d bytes after decompression, the limit is %d "+
						"(the topic's max.decompressed.message.bytes); send smaller records, or raise that setting", index, size, g.Decompressed)}
				}
			}
			if why := g.judgeTime(record.TimestampField(rec), now); why != "" {
				return &record.InvalidError{Field: kafkaerr.FieldTimestamp, Why: fmt.Sprintf("record %d %s; correct the producer's time, or raise that setting", index, why)}
			}
		}
	}
	return nil
}

// sentMillis returns the timestamp that the client has given to a record, or -1 for none.
func (g kafkaGuards) sentMillis(rec []byte) int64 {
	if unixNano := record.TimestampField(rec); unixNano != g.stamp {
		return unixNano / int64(time.Millisecond)
	}
	return -1
}

// judgeTime returns why a timestamp is out of bounds, or "". now is in milliseconds.
func (g kafkaGuards) judgeTime(unixNano, now int64) (why string) {
	const text = "has the timestamp %d, which is %d ms %s the leader's time; the limit is %d (the topic's message.timestamp.%[3]s.max.ms)"
	switch millis := unixNano / int64(time.Millisecond); {
	case unixNano == g.stamp:
	case now-millis > g.Before:
		return fmt.Sprintf(text, millis, now-millis, "before", g.Before)
	case millis-now > g.After:
		return fmt.Sprintf(text, millis, millis-now, "after", g.After)
	}
	return ""
}
