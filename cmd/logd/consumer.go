package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/logd-io/logd/cmd/internal/queuejobs"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/client"
)

// checkConsumer returns a usage error if the name of the topic or of the consumer is missing or invalid.
func checkConsumer(c record.Consumer) error {
	if c.Topic == "" {
		return cli.Usagef("give the %s's topic with -topic", c.Kind())
	}
	if err := c.Check(); err != nil {
		escaped := record.Consumer{Topic: c.Topic, Name: record.GroupCursor(c.Name)}
		if !c.Queue && escaped.Check() == nil {
			err = fmt.Errorf("%w; the cursor of the Kafka group %q is called %s", err, c.Name, escaped.Name)
		}
		return &cli.UsageError{Err: err}
	}
	return nil
}

// consumerCall is one run of a command that acts on a single cursor or queue. -topic and the command's argument
// identify that cursor or queue.
type consumerCall struct {
	record.Consumer
	env     cli.Env
	connect *cli.Connect
	format  *cli.Format
}

// The kinds of consumers.
var (
	cursorKind = record.Consumer{}
	queueKind  = record.Consumer{Queue: true}
)

// consumerAction adds the flags of a consumerCall. The returned action checks the names of the topic and the consumer,
// and then runs the callback.
func consumerAction(fs *flag.FlagSet, env cli.Env, kind record.Consumer, do func(context.Context, *consumerCall) error) cli.Action {
	c := &consumerCall{kind, env, cli.ConnectFlags(fs, env, cli.Sidecar), cli.FormatFlag(fs)}
	topic := topicFlag(fs, "`topic` of the "+c.Kind())
	return func(ctx context.Context, args []string) error {
		if len(args) != 1 {
			return cli.Usagef("name exactly one %s, and its topic with -topic", c.Kind())
		}
		c.Topic, c.Name = *topic, args[0]
		if err := checkConsumer(c.Consumer); err != nil {
			return err
		}
		return do(ctx, c)
	}
}

// title returns the consumer's name for the first line of a result.
func (c *consumerCall) title() string { return c.Name + " of topic " + c.Topic }

func (c *consumerCall) queue() queuejobs.Queue {
	return queuejobs.Queue{Connect: c.connect, Topic: c.Topic, Name: c.Name}
}

// atLeader runs the callback with a client for the consumer's topic, connected to a proxy or the leader.
func (c *consumerCall) atLeader(ctx context.Context, do func(context.Context, *client.Topic) error) error {
	return c.connect.ToLeader(ctx, func(ctx context.Context, leader *client.Client) error { return do(ctx, leader.Topic(c.Topic)) })
}

// deleteConsumer returns the Setup of the command that deletes a consumer of that kind.
func deleteConsumer(kind record.Consumer) func(*flag.FlagSet, cli.Env) cli.Action {
	return func(fs *flag.FlagSet, env cli.Env) cli.Action {
		yes := yesFlag(fs)
		return consumerAction(fs, env, kind, func(ctx context.Context, c *consumerCall) error { return c.delete(ctx, env.Interactive && !*yes) })
	}
}

func (c *consumerCall) delete(ctx context.Context, ask bool) error {
	if ask {
		if err := c.confirmDelete(ctx); err != nil {
			return err
		}
	}
	err := c.atLeader(ctx, func(ctx context.Context, t *client.Topic) error {
		if c.Queue {
			return t.Queue(c.Name).Delete(ctx)
		}
		return t.Cursor(c.Name).Delete(ctx)
	})
	if err != nil {
		return err
	}
	return c.format.Answer(c.env.Stdout, consumerJSON{c.Topic, c.Name}, fmt.Sprintf("==> Deleted %s %s\n", c.Kind(), c.title()))
}

func (c *consumerCall) confirmDelete(ctx context.Context) error {
	var found interface {
		holdable
		GetLag() uint64
	}
	err := c.atLeader(ctx, func(ctx context.Context, t *client.Topic) (err error) {
		if c.Queue {
			found, err = t.Queue(c.Name).Describe(ctx)
		} else {
			found, err = t.Cursor(c.Name).Describe(ctx)
		}
		return err
	})
	if err != nil {
		return err
	}
	afterwards := "Its next use begins at the lowest offset."
	if c.Queue {
		afterwards = "Its workers fail until someone creates it again."
	}
	warning := fmt.Sprintf("This deletes %s %s, with a lag of %d. %s", c.Kind(), c.title(), found.GetLag()+found.GetHeld(), afterwards)
	return confirm(c.env, *c.format, warning, c.Name)
}

// consumerJSON is the JSON that names a cursor or a queue.
type consumerJSON struct {
	Topic string `json:"topic"`
	Name  string `json:"name"`
}

// lagJSON is the JSON for the unfinished records of a cursor or a queue.
type lagJSON struct {
	Lag     uint64  `json:"lag_records"`
	Seconds float64 `json:"lag_seconds"` // the age of the oldest unfinished record
	Held    uint64  `json:"held_records,omitempty"`
}

func newLagJSON(records, ms, held uint64) lagJSON { return lagJSON{records, float64(ms) / 1000, held} }

// lagText returns the lag with its first offset, or with the number of partitions if it is a sum.
func (l lagJSON) lagText(first uint64, partitions uint32) string {
	if partitions > 0 {
		return fmt.Sprintf("%d, in %d of the topic's partitions", l.Lag, partitions)
	}
	return fmt.Sprintf("%d, from offset %d on", l.Lag, first)
}

// oldest returns the age of the oldest record in whole seconds.
func (l lagJSON) oldest() string {
	if l.Lag == 0 {
		return "-"
	}
	return cmp.Or(cli.AgeText(float64(int64(l.Seconds))), "0s")
}

// consumerNames are the cursors and queues of a topic.
type consumerNames struct {
	Cursors []string `json:"cursors"`
	Queues  []string `json:"queues"`
}

func listConsumerNames(ctx context.Context, connect *cli.Connect, topic string) (consumerNames, error) {
	cursors, err := connect.Cursors(ctx, topic)
	if err != nil {
		return consumerNames{}, err
	}
	queues, err := connect.Queues(ctx, topic)
	return consumerNames{distinct(cli.Names(cursors)), distinct(cli.Names(queues))}, err
}

// distinct sorts the names of consumers, and drops those that repeat for each partition.
func distinct(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

// text returns one line that lists the cursors and one that lists the queues, and omits an empty list. Each line
// begins with a line break.
func (n consumerNames) text() (text string) {
	if len(n.Cursors) > 0 {
		text += "\n    Cursors that go with it: " + strings.Join(n.Cursors, ", ")
	}
	if len(n.Queues) > 0 {
		text += "\n    Queues that go with it: " + strings.Join(n.Queues, ", ") + " (their dead letters stay)"
	}
	return text
}
