package main

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/pkg/client"
)

// start is the place where reading begins: an offset, a time, or one end of the log.
type start struct {
	offset   uint64
	exact    bool   // offset was given
	last     uint64 // this many records before the end
	time     time.Time
	earliest bool
	latest   bool
}

// startUsage describes a flag that takes a start.
const startUsage = "`earliest|latest|offset|time`; -5 are the last five, a time is like 2006-01-02,\n2006-01-02T15:04:05Z or, how long ago, 10m"

// parseFrom returns the start that the -from of consume names.
func parseFrom(text string, follow bool) (start, error) {
	if text == "" {
		return start{earliest: !follow, latest: follow}, nil
	}
	return parseStart("-from", text)
}

func parseStart(flag, text string) (start, error) {
	switch text {
	case "earliest":
		return start{earliest: true}, nil
	case "latest":
		return start{latest: true}, nil
	}
	if n, err := strconv.ParseUint(text, 10, 64); err == nil {
		return start{offset: n, exact: true}, nil
	}
	if n, err := strconv.ParseUint(strings.TrimPrefix(text, "-"), 10, 64); err == nil && n > 0 {
		return start{last: n}, nil
	}
	if ago, err := time.ParseDuration(text); err == nil && ago >= 0 {
		return start{time: time.Now().Add(-ago)}, nil
	}
	for _, layout := range []string{time.RFC3339Nano, time.DateOnly, "2006-01-02T15:04", "2006-01-02T15:04:05", "2006-01-02 15:04", time.DateTime} {
		if t, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return start{time: t}, nil
		}
	}
	return start{}, cli.Usagef("%s %q: write earliest, latest, an offset, -5 for the last five, a time like 2006-01-02 or 2006-01-02T15:04:05Z, or how long ago, like 10m", flag, text)
}

// in returns the offset of s in a topic that has the offsets log.
func (s start) in(ctx context.Context, topic *client.Topic, log client.Offsets) (uint64, error) {
	switch {
	case s.earliest:
		return log.Lowest, nil
	case s.latest:
		return log.Next, nil
	case s.last > 0:
		return max(log.Lowest, log.Next-min(s.last, log.Next)), nil
	case !s.time.IsZero():
		return topic.OffsetAt(ctx, s.time)
	}
	return s.offset, nil
}

// atLeader is in with the leader's offsets, so that "latest" lies behind every acknowledged record.
func (s start) atLeader(ctx context.Context, topic *client.Topic) (uint64, error) {
	t, err := topic.Describe(ctx)
	if err != nil {
		return 0, err
	}
	return s.in(ctx, topic, client.Offsets{Lowest: t.GetLowest(), Next: t.GetNext()})
}
