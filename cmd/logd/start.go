package main

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/syntax"
	"github.com/logd-io/logd/pkg/client"
)

// start is the place where reading begins: an offset, a time, or one end of the log.
type start struct{ syntax.Start }

// startUsage describes a flag that takes a start.
const startUsage = "`earliest|latest|offset|time`; -5 means the last five records. A time is like 2006-01-02 or\n2006-01-02T15:04:05Z, or an age like 10m"

// parseFrom parses the -from flag of consume. The default is the beginning of the log or, with -follow, its end.
func parseFrom(text string, follow bool) (start, error) {
	if text == "" {
		return start{syntax.Start{FromEnd: follow}}, nil
	}
	return parseStart("-from", text)
}

func parseStart(flag, text string) (start, error) {
	at, err := syntax.ParseStart(text, time.Now())
	if err != nil {
		return start{}, cli.Usagef("%s %q: %w", flag, text, err)
	}
	return start{at}, nil
}

// resolve resolves s to an offset in the topic. The parameter log is the topic's range of readable offsets.
func (s start) resolve(ctx context.Context, topic *client.Topic, log client.Offsets) (uint64, error) {
	if ns := s.UnixNano(); ns != nil {
		return topic.OffsetAt(ctx, time.Unix(0, *ns))
	}
	return s.Resolve(log.Lowest, log.Next, 0), nil
}

// resolveAtLeader calls s.resolve with the leader's offsets, so that "latest" comes after every acknowledged record.
func (s start) resolveAtLeader(ctx context.Context, topic *client.Topic) (uint64, error) {
	t, err := topic.Describe(ctx)
	if err != nil {
		return 0, err
	}
	return s.resolve(ctx, topic, client.Offsets{Lowest: t.GetLowest(), Next: t.GetNext()})
}
