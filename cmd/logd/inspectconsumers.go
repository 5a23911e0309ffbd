package main

import (
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
)

// savedConsumer describes a cursor or a queue of a backup or a stopped node.
type savedConsumer struct {
	Topic     string        `json:"topic"`
	Name      string        `json:"name"`
	Kind      string        `json:"kind"`
	FirstOpen record.Offset `json:"first_open_offset"`
	Dead      uint64        `json:"dead"`
	Paused    bool          `json:"paused"`
}

func savedConsumers(all []entry.Progress) []savedConsumer {
	out := make([]savedConsumer, len(all))
	for i, p := range all {
		out[i] = savedConsumer{p.Topic, p.Name, p.Kind(), p.FirstOpen(), p.Dead, p.Paused}
	}
	return out
}

func savedConsumerRows(all []savedConsumer) *cli.Rows {
	rows := cli.NewRows("TOPIC", "CONSUMER", "KIND", "FIRST OPEN", "DEAD")
	for _, c := range all {
		if c.Paused {
			c.Kind += ", paused"
		}
		rows.Add(c.Topic, c.Name, c.Kind, uint64(c.FirstOpen), c.Dead)
	}
	return rows
}

// savedConsumersLine returns the line that counts the cursors and queues of a new file, or "" if it has none.
func savedConsumersLine(all []entry.Progress) string {
	if len(all) == 0 {
		return ""
	}
	return fmt.Sprintf("    Cursors and queues in the file: %d.\n", len(all))
}

// dumpedMark is the output form of a mark: the part of an entry that updates the progress of a cursor or a queue.
type dumpedMark struct {
	Verdict string        `json:"verdict"`
	Action  string        `json:"action"`
	Topic   string        `json:"topic"`
	Name    string        `json:"name"`
	Kind    string        `json:"kind"`
	Offset  record.Offset `json:"offset"`
	Attempt uint8         `json:"attempt,omitempty"`
	Due     string        `json:"due,omitempty"`
}

var markActions = [...]string{record.Done: "finish", record.Retry: "retry", record.GiveUp: "give up", record.Skip: "skip below"}

func dumpMark(m *record.Mark, verdict string) dumpedMark {
	d := dumpedMark{verdict, markActions[m.Action], m.Topic, m.Name, m.Kind(), m.Offset, m.Attempt, formatUnixNano(int64(m.Due) * int64(time.Second))}
	if !m.Queue {
		d.Action = "commit below"
	}
	return d
}

func (d dumpedMark) String() string {
	text := fmt.Sprintf("%s mark of %s %s: %s offset %d of topic %s", d.Verdict, d.Kind, d.Name, d.Action, d.Offset, d.Topic)
	if d.Attempt > 0 {
		text += fmt.Sprintf(", attempt %d", d.Attempt)
	}
	if d.Due != "" {
		text += ", due " + d.Due
	}
	return text
}
