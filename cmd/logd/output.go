package main

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"

	"github.com/logd-io/logd/cmd/internal/inspect"
	"github.com/logd-io/logd/internal/clients/cli"
)

// positionWord returns the word for the number of a record in the whole log. Without topics that
// is its offset.
func positionWord(hasTopics bool) string {
	if hasTopics {
		return "Position"
	}
	return "Offset"
}

// nextColumn returns the heading of the table column that shows the next position of the whole log.
func nextColumn(hasTopics bool) string { return "NEXT " + strings.ToUpper(positionWord(hasTopics)) }

// joinAdvice explains how to add nodes to a single-node cluster. Empty nodes that still have bootstrap_expect could
// find each other first, and bootstrap a second cluster.
const joinAdvice = "    If there are other nodes, remove their bootstrap_expect, or they may begin a second cluster. Move their data aside, and start them empty: they join this one.\n"

// warnf returns a function that reports a problem after which the command continues.
func warnf(env cli.Env) func(format string, args ...any) {
	return func(format string, args ...any) { cli.Warn(env, "logd: "+fmt.Sprintf(format, args...)) }
}

// entryMeter shows how many entries of the log have been processed. It ends the pass when ctx ends.
func entryMeter(ctx context.Context, env cli.Env, label string) inspect.Meter {
	return func() (func(index, last uint64) error, func()) {
		var at, end atomic.Uint64
		progress := cli.ShowProgress(env, func() string { return fmt.Sprintf("%s: entry %d of %d", label, at.Load(), end.Load()) })
		return func(index, last uint64) error {
			at.Store(index)
			end.Store(last)
			return context.Cause(ctx)
		}, progress.Stop
	}
}
