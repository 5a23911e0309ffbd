package main

import (
	"errors"
	"flag"
	"fmt"
	"strconv"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// topicSettingsFlags adds the flags for a topic's properties. Their help names the defaults if the topic is new. The
// result gets the properties that the command line names.
func topicSettingsFlags(fs *flag.FlagSet, isNew bool) *client.TopicSettings {
	usage := func(text string) string {
		if isNew {
			return text + ". Default: 0"
		}
		return text
	}
	s := new(client.TopicSettings)
	fs.Func("retain-age", usage("`duration` for which the topic keeps records, like 7d; 0: no age of its own"), parseInto(&s.RetainAge, syntax.ParseDuration))
	fs.Func("retain-size", usage("`size` of the records that the topic keeps, before compression, like 10GiB; 0: no size of its own"), parseInto(&s.RetainSize, syntax.ParseSize))
	fs.BoolFunc("keep-unfinished", "let retention delete only jobs that all queues have finished; needs -retain-size", parseInto(&s.KeepUnfinished, strconv.ParseBool))
	fs.Func("keys", "`history|newest`: index the keys, and keep every record of a key, or only the newest", parseInto(&s.Keys, parseKeyMode))
	fs.Func("tombstone-age", usage("`duration` that readers have to see the deletion of a key; 0: a day"), parseInto(&s.TombstoneAge, syntax.ParseDuration))
	fs.BoolFunc("append-only", "let records leave only by -retain-age or an erasure, and name the writer of each", parseInto(&s.AppendOnly, strconv.ParseBool))
	fs.Func("compaction-lag", usage("`duration` for which compaction spares a record"), parseInto(&s.CompactionLag, syntax.ParseDuration))
	fs.Func("partitions", "`number` of partitions, from 1 to 1000; it can only grow", parseInto(&s.Partitions, parsePartitions))
	fs.Func("compression", "`zstd|none`: whether the leader compresses large batches before it replicates them", parseInto(&s.Compression, parseCompression))
	return s
}

func parsePartitions(text string) (uint32, error) {
	n, err := strconv.ParseUint(text, 10, 32)
	if err != nil || n < 1 || n > record.MaxPartitions {
		return 0, fmt.Errorf("write a whole number from 1 to %d", record.MaxPartitions)
	}
	return uint32(n), nil
}

func parseKeyMode(text string) (logv1.KeyMode, error) {
	mode, err := record.ParseKeyMode(text)
	if err != nil || mode == record.NoKeys {
		return 0, errors.New("write history (keep every record of a key) or newest (keep only the newest); a topic never loses its keys")
	}
	return logv1.KeyMode(mode), nil
}

func parseCompression(text string) (logv1.Compression, error) {
	compression, err := record.ParseCompression(text)
	if err != nil {
		return 0, errors.New("write zstd or none")
	}
	return logv1.Compression(compression), nil
}

func parseInto[T any](optional **T, parse func(string) (T, error)) func(string) error {
	return func(text string) error {
		v, err := parse(text)
		*optional = &v
		return err
	}
}
