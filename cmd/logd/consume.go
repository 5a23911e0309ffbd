package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/logd-io/logd/cmd/internal/consume"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func consumeCommand() cli.Command {
	return cli.Command{
		Name:     "consume",
		Synopsis: "Print the records of a topic",
		Long: `Prints the records from -from up to -until, one per line: the value or, with -format json, an
object with all fields, which 'logd produce -input json' can append again. A time in -from and
-until is the append time; -time-from and -time-until filter by the record's own time.
Compacted and aborted records are skipped, and -from -5 does not count them. If a record lies
behind an open Kafka transaction, the command waits 5 seconds, and then exits with 1.
-record-key, -header and -text search the range. A record must meet all conditions. In a topic
with keys, -record-key uses the index, except with -follow.

With -follow, the command waits for new records until you interrupt it. It resumes after a
restart of the server, but not in the log of another cluster. With -linearizable, it prints
only the record at the offset -from, and finds every record that was acknowledged before.

With -cursor, it begins at that cursor's offset, and commits the records that it has written,
so the next run resumes after them. Delivery is at-least-once. A record in a pipe is committed
when the reader takes it, however late; an explicit -timeout limits that wait. The exit code is
1 if the reader exits early, or if retention has deleted unread records. A cursor has one reader
at a time: a second command waits, and takes over when the first ends.

With -format json and nothing that selects records, the output is a copy of the topic. It then
begins with the pinned jobs, which retention keeps only for queues.

The command reads all partitions in the order of their appends. -from -5 counts in each partition.
An offset needs one partition, like -topic orders:1. -offsets prints partition:offset.

-template takes a Go template with these fields, and the functions json, base64 and hex:

  {{.Partition}} {{.Offset}} {{.Key}} {{.Value}}
  {{.Time}}             RFC 3339 in UTC; also {{.Time.UnixMilli}}
  {{.Headers}}          all headers, as a=1,b=2
  {{.Header "name"}}    one header's value
  {{.JSON.user.id}}     a field of a JSON value
  {{.Tombstone}}        true if the record deletes its key`,
		Examples: `consume -topic orders
consume -topic orders -f -from 10m
consume -topic orders -from 7d -until 1d
consume -topic orders -order newest -n 5
consume -topic orders -time-from 2024-01-01 -time-until 2024-02-01
consume -topic orders -from 1d -header region=eu -text refund
consume -topic orders -format json -values json
consume -topic orders -template '{{.Offset}}\t{{.Key}}\t{{.Value}}'
consume -topic orders -cursor billing
consume -topic orders -cursor billing -f
consume -topic orders -cursor billing -f -take-over-after 5m
consume -linearizable -from 4711`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			topic := topicFlag(fs, "`topic` to read"+defaultTopicUsage)
			getRange := rangeFlags(fs)
			getStyle := styleFlags(fs, env)
			cursor := fs.String("cursor", "", "`name` of the cursor of -topic to read from and to commit. A new one begins at the lowest offset")
			var owner client.FollowOptions
			fs.BoolVar(&owner.Exclusive, "exclusive", false, "with -cursor on one partition, like orders:1: have one reader at a time, as on a whole topic")
			fs.BoolVar(&owner.TakeOver, "take-over", false, "with -cursor: replace the cursor's owner at once")
			syntax.DurationVar(fs, &owner.TakeOverAfter, "take-over-after", 0, "with -cursor: replace the owner once records have waited this `duration` without a commit. Default: never")
			return func(ctx context.Context, _ []string) error {
				hasCursor := cli.IsSet(fs, "cursor")
				o, rangeErr := getRange()
				style, styleErr := getStyle()
				switch err := cmp.Or(rangeErr, styleErr, cli.Excludes(fs, "cursor", rangeOnlyFlags...)); {
				case hasCursor && (fs.Lookup("from").Value.String() != "" || o.Linearizable):
					return cli.Usagef("-cursor takes neither -from nor -linearizable; 'logd cursor rewind' moves a cursor")
				case cli.IsSet(fs, "key") && connect.Cert == "":
					return cli.Usagef("-key is the file with a certificate's key, and needs -cert; to search for a record's key, use -record-key")
				case owner != client.FollowOptions{} && !hasCursor:
					return cli.Usagef("-exclusive, -take-over and -take-over-after need -cursor")
				case cli.IsSet(fs, "take-over-after") && owner.TakeOverAfter < record.MinTakeOverAfter:
					return cli.Usagef("-take-over-after must be at least %v, not %v; -take-over replaces the owner at once", record.MinTakeOverAfter, owner.TakeOverAfter)
				case err != nil:
					return err
				}
				printed := cli.ShowOutputCounter(env, "consuming", "records")
				defer printed.Stop()
				line := func(partition *uint32, r *logv1.Record) ([]byte, error) {
					printed.Add(1)
					return style.InPartition(partition).Line(r)
				}
				if o.Follow {
					defer watchHolds(ctx, env, connect, *topic, longHold)()
				}
				if !hasCursor {
					read := func(t *client.Topic, show showInPartition) error { return consume.RangePartitions(ctx, t, o, show) }
					if style.JSON && !selectsRecords(fs) {
						read = func(t *client.Topic, show showInPartition) error {
							return consume.Export(ctx, connect, t, *topic, style.AppendTime, show)
						}
					}
					return printRange(ctx, env, connect, *topic, o, read, line)
				}
				name := record.Consumer{Topic: *topic, Name: *cursor}
				if err := checkConsumer(name); err != nil {
					return err
				}
				err := consume.Cursor(ctx, connect, consume.CursorOptions{
					Consumer: name, Follow: o.Follow, Ownership: owner, Limit: o.Limit, Out: env.Stdout, Line: line, Warnf: warnf(env),
					IsImpatient: cli.IsSet(fs, "timeout"),
				})
				if err == nil && !o.Follow && o.Limit == 0 {
					warnOfEarlyEnd(ctx, env, connect, *topic)
				}
				return err
			}
		},
	}
}

// rangeOnlyFlags apply neither to a cursor nor to a single record.
var rangeOnlyFlags = []string{"until", "order", "time-from", "time-until", "record-key", "header", "text"}

// selectsRecords reports whether the command line asks for anything but all records, oldest first.
func selectsRecords(fs *flag.FlagSet) bool {
	names := slices.Concat(rangeOnlyFlags, []string{"from", "follow", "f", "n"})
	return slices.ContainsFunc(names, func(name string) bool { return cli.IsSet(fs, name) })
}

// rangeFlags adds the flags that select records. The returned function checks them.
func rangeFlags(fs *flag.FlagSet) func() (consume.Options, error) {
	var o consume.Options
	var order string
	timeInto := func(p *time.Time) func(string) error {
		return func(s string) (err error) {
			*p, err = syntax.ParseTimeOrAgo(s, time.Now())
			return err
		}
	}
	from := fs.String("from", "", startUsage+". Default: earliest, with -follow latest")
	untilAndOrderFlags(fs, &o, &order)
	fs.Func("time-from", "print only records whose own time is at or after this `time`, or age like 7d", timeInto(&o.Filter.TimeFrom))
	fs.Func("time-until", "print only records whose own time is before this `time`, or age like 7d", timeInto(&o.Filter.TimeUntil))
	fs.Func("record-key", "print only records with this `key`", onlyOnce(o.Filter.SetKey))
	fs.Func("header", "print only records with this header: `name[=value]`, the name in any case", onlyOnce(o.Filter.SetHeader))
	fs.Func("text", "print only records with this `text`, in any case, in the value, key or a header's value", onlyOnce(o.Filter.SetText))
	fs.BoolVar(&o.Follow, "follow", false, "wait for new records at the end of the log")
	fs.BoolVar(&o.Follow, "f", false, "the same as -follow")
	fs.Uint64Var(&o.Limit, "n", 0, "`number` of records after which to end. Default: no limit")
	fs.BoolVar(&o.Linearizable, "linearizable", false, "read only the record at the offset -from, and see everything acknowledged before")
	return func() (_ consume.Options, err error) {
		o.Newest = order == "newest"
		o.From, err = parseFrom(*from, o.Follow)
		isOneRecord := o.From.Exact && !o.Follow && o.Limit <= 1
		switch {
		case err != nil:
		case o.Linearizable && !isOneRecord:
			err = cli.Usagef("-linearizable reads one record: give its offset with -from, and neither -follow nor -n")
		case o.Linearizable:
			err = cli.Excludes(fs, "linearizable", rangeOnlyFlags...)
		case o.Follow && o.Newest:
			err = cli.Usagef("-follow prints the oldest record first; to begin with the last five, use -from -5")
		case o.Follow && o.Until != nil && !o.Until.Exact:
			err = cli.Usagef("with -follow, -until must be an offset; to read up to a time, leave out -follow")
		case o.IsReversed():
			err = cli.Usagef("the range ends before it begins: -from and -time-from are the older end, also with -order newest")
		}
		return o, err
	}
}

func untilAndOrderFlags(fs *flag.FlagSet, o *consume.Options, order *string) {
	fs.Func("until", "`latest|offset|time` before which to stop, written like -from. Default: the end of the topic", func(s string) error {
		until, err := syntax.ParseStart(s, time.Now())
		o.Until = &until
		return err
	})
	cli.ChoiceVar(fs, order, "order", "which record comes first. -from is the older end in both. Default: oldest", "oldest", "newest")
}

// onlyOnce refuses a second use of a flag, which would silently replace the first condition.
func onlyOnce(set func(string) error) func(string) error {
	isSet := false
	return func(s string) error {
		if isSet {
			return errors.New("the flag is given more than once")
		}
		isSet = true
		return set(s)
	}
}

// styleFlags adds the flags that say how a record is printed. The returned function checks them.
func styleFlags(fs *flag.FlagSet, env cli.Env) func() (consume.Style, error) {
	s := consume.Style{Terminal: env.IsOnScreen() || cli.IsTerminal(env.Stdout), OnBareTombstone: sync.OnceFunc(func() {
		warnf(env)("a tombstone, which deletes a key, is printed as an empty value; -format json tells them apart")
	})}
	format := cli.FormatFlag(fs)
	var values string
	cli.ChoiceVar(fs, &values, "values", "json implies -format json, and prints a value that is JSON unescaped,\nin the field \"json\". Default: text", "text", "json")
	fs.BoolVar(&s.AppendTime, "with-times", false, "implies -format json, and adds the field \"append_time\"")
	fs.BoolVar(&s.Offsets, "offsets", false, "begin each line with the offset and a tab")
	delimiter := fs.String("delimiter", `\n`, "`text` after each record; may be empty, or contain \\n, \\r, \\t and \\0. Default: \\n")
	fs.Func("template", "`template` for each record, like '{{.Offset}} {{.Value}}'", func(text string) (err error) {
		s.Template, err = consume.ParseTemplate(text)
		return err
	})
	return func() (consume.Style, error) {
		s.JSONValues = values == "json"
		s.Delimiter = cli.Unescape(*delimiter)
		s.JSON = *format == cli.JSON || s.JSONValues || s.AppendTime
		return s, cli.Excludes(fs, "template", "format", "values", "with-times")
	}
}

type showInPartition = func(partition *uint32, r *logv1.Record) error

func printRange(ctx context.Context, env cli.Env, connect *cli.Connect, topic string, o consume.Options,
	read func(*client.Topic, showInPartition) error, line func(*uint32, *logv1.Record) ([]byte, error),
) error {
	c, err := connect.DialWithCallTimeout()
	if err != nil {
		return err
	}
	defer c.Close()
	if o.Follow && env.IsOnScreen() {
		fmt.Fprintln(env.Stderr, "Waiting for new records at the end of the log. Press Ctrl-C to end.")
	}
	out := newLineWriter(env.Stdout)
	err = read(cli.Topic(c, topic).WithTimes(), func(partition *uint32, r *logv1.Record) error {
		text, err := line(partition, r)
		if err != nil {
			return err
		}
		return out.write(text)
	})
	switch {
	case err == nil || ctx.Err() == nil:
	case o.Follow:
		err = nil // users end a tail by an interrupt
	default:
		err = errors.New("interrupted before the last record")
	}
	closeErr := out.Close() // it returns a write's error again
	return cmp.Or(closeErr, err)
}

// flushInterval is how long a line may wait to be written together with others.
const flushInterval = 50 * time.Millisecond

// lineWriter collects lines and writes many of them at once, but at least every flushInterval.
type lineWriter struct {
	stop chan struct{} // closed by Close
	done chan struct{} // closed when the flusher has ended

	mu  sync.Mutex
	buf *bufio.Writer // guarded by mu
}

func newLineWriter(w io.Writer) *lineWriter {
	l := &lineWriter{stop: make(chan struct{}), done: make(chan struct{}), buf: bufio.NewWriterSize(w, 64<<10)}
	go l.flushLoop() // Close waits for it
	return l
}

func (l *lineWriter) flushLoop() {
	defer close(l.done)
	tick := time.NewTicker(flushInterval)
	defer tick.Stop()
	for {
		select {
		case <-l.stop:
			return
		case <-tick.C:
			l.mu.Lock()
			_ = l.buf.Flush() // bufio keeps the error for the next write and for Close
			l.mu.Unlock()
		}
	}
}

func (l *lineWriter) write(line []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, err := l.buf.Write(line)
	return err
}

// Close writes the remaining lines.
func (l *lineWriter) Close() error {
	close(l.stop)
	<-l.done
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Flush()
}
