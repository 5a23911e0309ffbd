package recovery

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/wire/record"
)

// Report lists what a salvage loses, and what the operator has to check. original is the data directory with the corrupt log.
func Report(s *offline.Salvage, original string) string {
	var b strings.Builder
	for _, l := range s.Lost {
		fmt.Fprintf(&b, "Lost: %s.\n", l)
	}
	if s.Lost == nil && s.Entries == nil {
		b.WriteString("Nothing is lost.\n")
	}
	for _, text := range Warnings(s, original) {
		b.WriteString(text + "\n")
	}
	for _, command := range RetentionCommands(s) {
		b.WriteString("    " + command + "\n")
	}
	return b.String()
}

// Warnings describes what a salvage loses besides the records of s.Lost.
func Warnings(s *offline.Salvage, original string) (all []string) {
	add := func(format string, args ...any) { all = append(all, fmt.Sprintf(format, args...)) }
	for _, e := range s.Entries {
		add("Lost: the entries %d to %d%s. Without their commits and acks, records may be delivered again.", e.First, e.Last, timeText(e))
	}
	if s.IsEndUnknown {
		add("The offset index ends there. After a power loss, they may have had further records.")
	}
	for _, topic := range slices.Sorted(maps.Keys(s.Unproven)) {
		add("Left out: %d later records for topic %q, which the offset index lacks. They may have been refused.", s.Unproven[topic], topic)
	}
	if len(s.Unproven) > 0 {
		add("To see them: logd inspect dump -records -entries %d- %s", s.UnprovenFrom, cli.ShellQuote(original))
	}
	for _, name := range s.Unnamed {
		add("Lost: the name of a topic. It is called %q now.", name)
	}
	for _, queue := range s.Recreated {
		add("Lost: the settings of %s. It is paused: check it with 'logd queue describe', then run 'logd queue resume'.", queue)
	}
	if s.HasLostSwaps {
		add("Some packs are gone, as if those entries had replaced them. Their records come from the other packs.")
	}
	if s.Suspended != nil {
		add("Those entries may have created, changed, trimmed or deleted topics, cursors and queues, or erased records. " +
			"Repeat what you did at that time, above all an erasure that 'logd erase -wait' had not confirmed.")
		add("RETENTION IS SUSPENDED, since a raised limit may be lost: all topics keep everything, and can fill the disk. " +
			"These commands restore their last known settings. Check them, and run them once the server is up:")
	}
	return all
}

func timeText(e offline.LostEntries) (text string) {
	if !e.After.IsZero() {
		text = ", from " + e.After.Format(time.RFC3339)
	}
	if !e.Before.IsZero() {
		text += ", until " + e.Before.Format(time.RFC3339)
	}
	return text
}

// RetentionCommands returns the commands that end the suspension of retention.
func RetentionCommands(s *offline.Salvage) (commands []string) {
	age := func(d time.Duration) string { return cmp.Or(cli.AgeText(d.Seconds()), "0") }
	for _, name := range slices.Sorted(maps.Keys(s.Suspended)) {
		if _, hasBase := s.Suspended[record.BaseTopic(name)]; hasBase && name != record.BaseTopic(name) {
			continue // one command sets all partitions
		}
		c := s.Suspended[name]
		command := "logd topic set -retain-age " + age(c.RetainAge)
		if c.RetainSize > 0 {
			command += " -retain-size " + syntax.ExactSize(c.RetainSize)
		}
		if c.Keys != record.NoKeys {
			command += fmt.Sprintf(" -keys %s -tombstone-age %s", c.Keys, age(c.TombstoneAge))
		}
		if c.CompactionLag > 0 {
			command += " -compaction-lag " + age(c.CompactionLag)
		}
		commands = append(commands, command+" "+cli.WholeTopicArg(name))
	}
	return commands
}
