package kafkaconf

import (
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
)

// compression.type=zstd stands for the native compression, and all its other values for none.
//
// Format 4 stores the pair, but has no native setting for it. So unlike the other pairs, this one may be ahead of its native
// setting, and must not be dropped for that. From format 5 on, the state machine closes the gap with AdoptCompression.
const (
	compressionType = "compression.type"
	zstd            = "zstd"
)

// AdoptCompression returns c with the compression that the settings ask for. It never switches compression off.
func AdoptCompression(c record.TopicConfig, settings record.KafkaSettings) record.TopicConfig {
	if AsksForCompression(settings) {
		c.Compression = record.Zstd
	}
	return c
}

// AsksForCompression reports whether the settings have compression.type=zstd.
func AsksForCompression(settings record.KafkaSettings) bool {
	// The search spares most topics the parsing.
	return strings.Contains(string(settings), compressionType) && parse(settings).compression() == record.Zstd
}

// compression returns the native setting that the pairs stand for.
func (p pairs) compression() record.Compression {
	if p[compressionType] == zstd {
		return record.Zstd
	}
	return record.NoCompression
}
