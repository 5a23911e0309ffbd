package adminpage

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/wire/record"
)

// ConsumersShown is how many cursors and queues the page shows.
const ConsumersShown = 20

// behindAfter is the lag from which the page warns, as the alert LogdConsumerBehind does.
const behindAfter = 15 * time.Minute

// Consumer is what the page shows of a cursor or a queue.
type Consumer struct {
	Topic, Name      string
	Partitions       int // if above 1, the figures are the sums of so many
	Queue, Paused    bool
	PausedPartitions int           // matters unless all are, which Paused says
	Lag              uint64        // records
	Held             uint64        // further records, which wait for a transaction
	Age              time.Duration // the age of the oldest unfinished record
	Dead, Skipped    uint64
	// FromLeader says that InFlight and Waiting are known.
	FromLeader        bool
	InFlight, Waiting int
	Jobs              *Jobs // nil if the leader's version does not count them
}

// Jobs counts the jobs of a queue that are not in flight.
type Jobs struct{ Ready, Scheduled, Delayed, Blocked, Dead uint64 }

// IsRedrive reports whether a cursor marks how far dead letters were sent back. Lag on such a cursor is normal.
func IsRedrive(topic, cursor string) bool {
	return strings.HasSuffix(topic, ".dead") && (strings.HasPrefix(cursor, "redrive.") || strings.HasPrefix(cursor, "redrive-"))
}

// ShowConsumers sets the function that lists the cursors and queues for the second table. Call it before Run. The
// function may block, and must return at least the consumers with the oldest unfinished records.
func (t *Topics) ShowConsumers(list func(context.Context) ([]Consumer, error)) { t.consumers = list }

// listConsumers returns the rows of the consumers that are furthest behind.
func (t *Topics) listConsumers(ctx context.Context) rows {
	r := noRows("No cursors or queues are visible to this process.")
	if t.consumers == nil {
		return r
	}
	all, err := t.consumers(ctx)
	if err != nil {
		return noRows("The cursors and queues cannot be listed: " + err.Error())
	}
	slices.SortStableFunc(all, func(a, b Consumer) int { // by whole seconds, so that healthy rows keep their order
		return cmp.Or(cmp.Compare(b.Age/time.Second, a.Age/time.Second), cmp.Compare(b.Skipped, a.Skipped), cmp.Compare(b.Dead, a.Dead),
			cmp.Compare(b.Held, a.Held), record.CompareTopics(a.Topic, b.Topic), cmp.Compare(a.Name, b.Name))
	})
	for _, c := range all[:min(len(all), ConsumersShown)] {
		r.rows = append(r.rows, c.row())
	}
	return r
}

func (c *Consumer) row() Row {
	kind := Cell{Text: "cursor"}
	age := Cell{Text: c.Age.Truncate(time.Second).String()}
	if c.Queue {
		kind.Text = "queue"
	}
	key := c.Topic + " " + kind.Text + " " + c.Name
	if c.Paused {
		kind = Cell{"paused queue", Warn}
	} else if c.PausedPartitions > 0 {
		kind = Cell{fmt.Sprintf("queue, paused in %d of %d partitions", c.PausedPartitions, c.Partitions), Warn}
	}
	if c.Age > behindAfter {
		age = Cell{age.Text + " (behind)", Warn}
	}
	count := func(n uint64, isKnown bool) Cell {
		if !c.Queue || !isKnown {
			return Cell{Text: "–"}
		}
		return Cell{Text: strconv.FormatUint(n, 10)}
	}
	jobs := cmp.Or(c.Jobs, new(Jobs))
	hasJobs := c.Jobs != nil
	lost := count(c.Skipped, true)
	if c.Queue && c.Skipped > 0 {
		lost.Tone = Warn
	}
	lag := Cell{Text: strconv.FormatUint(c.Lag, 10)}
	if c.Held > 0 {
		lag.Text += fmt.Sprintf(" (and %d held)", c.Held)
	}
	topic := c.Topic
	if c.Partitions > 1 {
		topic += fmt.Sprintf(" (sum of %d partitions)", c.Partitions)
	}
	return Row{Key: key, Cells: []Cell{
		{Text: c.Name}, {Text: topic}, kind, lag, age,
		count(jobs.Ready, hasJobs), count(jobs.Scheduled, hasJobs), count(jobs.Delayed, hasJobs), count(jobs.Blocked, hasJobs),
		count(uint64(c.InFlight), c.FromLeader), count(uint64(c.Waiting), c.FromLeader), count(jobs.Dead, hasJobs), count(c.Dead, true), lost,
	}}
}

func consumersTable(r rows) Table {
	return Table{
		ID: "consumers", Caption: "Cursors and queues", Rows: r.rows, Empty: r.empty,
		Note: fmt.Sprintf("These are the %d with the oldest unfinished records; logd cursor list and logd queue list show all, and with -partitions each partition. "+
			"Held records wait for an open Kafka transaction, which logd transaction list names. "+
			"Retention deleted the lost jobs before they were finished. Only the leader reports records in flight and waiting workers.", ConsumersShown),
		Columns: []Column{
			{Name: "Name"}, {Name: "Topic"}, {Name: "Kind"}, {Name: "Lag in records", Numeric: true}, {Name: "Lag in time", Numeric: true},
			{Name: "Ready", Numeric: true}, {Name: "Scheduled", Numeric: true}, {Name: "Delayed", Numeric: true}, {Name: "Blocked", Numeric: true},
			{Name: "In flight", Numeric: true}, {Name: "Waiting", Numeric: true}, {Name: "Dead now", Numeric: true}, {Name: "Dead letters", Numeric: true},
			{Name: "Lost", Numeric: true},
		},
	}
}
