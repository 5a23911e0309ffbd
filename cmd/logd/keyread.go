package main

import (
	"bufio"
	"cmp"
	"context"
	"flag"
	"fmt"
	"math"
	"time"

	"github.com/logd-io/logd/cmd/internal/consume"
	"github.com/logd-io/logd/internal/clients/cli"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

const keyReadHelp = `

If a key does not exist, the command exits with 4. A topic without keys is scanned, which may
need a longer -timeout. 'logd consume -h' describes -template.`

func keyGetCommand() cli.Command {
	return cli.Command{
		Name:     "key get",
		Synopsis: "Print the newest record of one or more keys",
		Args:     "<key>...",
		Long: `Prints the value of a key's newest record. Its offset is what 'logd key put -if-offset' expects.

Several keys need a topic with keys. They are printed in the given order, and a warning names
each absent one. They are read at one moment, unless a warning says that they did not fit.` + keyReadHelp,
		Examples: `key get -topic prices apple
key get -topic prices -format json apple pear
key get -topic images -delimiter '' -key-encoding hex 00ff >logo.png`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			c := keyReadFlags(fs, env)
			return func(ctx context.Context, args []string) error {
				if len(args) > 1 {
					return c.getMany(ctx, args)
				}
				return c.readOne(ctx, args, func(ctx context.Context, key client.Key, show showRecord) error {
					found, err := key.Find(ctx)
					if err != nil {
						return err
					}
					return show(found)
				})
			}
		},
	}
}

func keyHistoryCommand() cli.Command {
	return cli.Command{
		Name:     "key history",
		Synopsis: "Print all records of a key",
		Args:     "<key>",
		Long: `Prints a key's records since its last deletion. With -keys newest, that is one. -from and -until
are points in the topic, as in 'logd consume'. For the key's last five, use -order newest -n 5.` + keyReadHelp,
		Examples: `key history -topic accounts -offsets ann
key history -topic accounts -order newest -n 5 ann
key history -topic accounts -from 7d -until 1d ann
key history -topic accounts -from 1200 -n 50 -format json ann`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			var span consume.Options
			var order string
			from := fs.String("from", "", startUsage+". Default: earliest")
			untilAndOrderFlags(fs, &span, &order)
			withDeleted := fs.Bool("with-deleted", false, "also print tombstones, and deleted or replaced records that await compaction")
			limit := fs.Uint64("n", 0, "`number` of records after which to end. Default: no limit")
			c := keyReadFlags(fs, env)
			return func(ctx context.Context, args []string) (err error) {
				span.From, err = parseFrom(*from, false)
				if err != nil {
					return err
				}
				if span.IsReversed() {
					return cli.Usagef("the range ends before it begins: -from is the older end, also with -order newest")
				}
				o := client.HistoryOptions{WithDeleted: *withDeleted, NewestFirst: order == "newest", PageSize: uint32(min(*limit, math.MaxUint32))}
				o.Since, o.Until = span.Bounds()
				return c.readOne(ctx, args, func(ctx context.Context, key client.Key, show showRecord) error {
					return showHistory(ctx, key, o, *limit, show)
				})
			}
		},
	}
}

func showHistory(ctx context.Context, key client.Key, o client.HistoryOptions, limit uint64, show showRecord) (err error) {
	var shown uint64
	for found, err := range key.FindHistory(ctx, o) {
		if err == nil {
			err = show(found)
		}
		shown++
		if err != nil || shown == limit {
			return err
		}
	}
	if shown == 0 {
		_, err = key.Get(ctx) // the key may be absent, or have no record in the range
	}
	return err
}

type showRecord func(*logv1.KeyResult) error

// keyRead is one run of logd key get or history.
type keyRead struct {
	keyCall
	style   func() (consume.Style, error)
	isStale *bool
}

// keyReadFlags adds the flags of a read. Reads are linearizable by default, since a new process knows nothing of the last one's writes.
func keyReadFlags(fs *flag.FlagSet, env cli.Env) *keyRead {
	return &keyRead{keyFlags(fs, env), styleFlags(fs, env), fs.Bool("stale", false, "do not ask the leader. The result may lack the newest writes")}
}

func (c *keyRead) readOne(ctx context.Context, args []string, read func(context.Context, client.Key, showRecord) error) error {
	if err := c.parse(args); err != nil {
		return err
	}
	style, err := c.style()
	if err != nil {
		return err
	}
	return c.run(func(_ *client.Client, key client.Key) error {
		if !*c.isStale {
			key = key.Linearizable()
		}
		return c.print(ctx, style, func(ctx context.Context, show showRecord) error { return read(ctx, key, show) })
	})
}

func (c *keyRead) getMany(ctx context.Context, args []string) error {
	var keys []string
	for _, arg := range args {
		if err := c.parse([]string{arg}); err != nil {
			return err
		}
		keys = append(keys, string(c.key))
	}
	style, err := c.style()
	if err != nil {
		return err
	}
	return c.run(func(server *client.Client, _ client.Key) error {
		return c.print(ctx, style, func(ctx context.Context, show showRecord) error {
			return c.showNewest(ctx, server.Topic(*c.topic).WithTimes(), keys, show)
		})
	})
}

// showNewest shows the keys that exist, and then fails if any does not, or is doubtful.
func (c *keyRead) showNewest(ctx context.Context, topic *client.Topic, keys []string, show showRecord) error {
	var notFound, doubtful error
	for done := 0; done < len(keys); {
		rest := topic.Keys(keys[done:]...)
		if !*c.isStale {
			rest = rest.Linearizable()
		}
		records, more, err := rest.Find(ctx)
		if apierr.ReasonOf(err) == apierr.ReasonPartitioned {
			warnf(c.env)("key %.200q cannot be read", keys[done])
			doubtful = cmp.Or(doubtful, err)
			done++
			continue
		}
		if err != nil {
			return err
		}
		if more && done == 0 {
			warnf(c.env)("one read had only the first %d of %d keys, so the others are read at later moments", len(records), len(keys))
		}
		for i, r := range records {
			if r.GetRecord() == nil {
				warnf(c.env)("key %.200q does not exist", keys[done+i])
				notFound = apierr.KeyNotFound{Topic: *c.topic}
			} else if err := show(r); err != nil {
				return err
			}
		}
		done += len(records)
	}
	return cmp.Or(doubtful, notFound)
}

// print applies -timeout to each record, and not to the reader of the output.
func (c *keyRead) print(ctx context.Context, style consume.Style, read func(context.Context, showRecord) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timer := time.AfterFunc(c.connect.Timeout, func() { cancel(fmt.Errorf("no record within %v (-timeout)", c.connect.Timeout)) })
	defer timer.Stop()
	out := bufio.NewWriter(c.env.Stdout)
	err := read(ctx, func(found *logv1.KeyResult) error {
		timer.Stop()
		defer timer.Reset(c.connect.Timeout)
		line, err := style.InPartition(found.Partition).Line(found.GetRecord())
		if err == nil {
			_, err = out.Write(line)
		}
		return err
	})
	if cli.Code(err) == "Canceled" {
		err = cmp.Or(context.Cause(ctx), err)
	}
	flushErr := out.Flush()
	return cmp.Or(flushErr, err)
}
