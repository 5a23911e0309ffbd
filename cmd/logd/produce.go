package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/cmd/internal/produce"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func produceCommand() cli.Command {
	return cli.Command{
		Name:     "produce",
		Synopsis: "Append lines, CSV, JSON or files to a topic",
		Args:     "[<value>...]",
		Long: `Appends each value or -file as a record. Without them, it appends each line of standard input,
in order. The input may have any length, be gzipped, or be UTF-16 with a byte-order mark. A
record is limited to 1,044,480 bytes. The first record creates its -topic. If that has several
partitions, each record goes to the partition of its key, or without a key to any.

-input says what standard input contains:

  text       a value per line, such as JSON Lines; Windows line ends are removed
  raw        a value per line; nothing is decoded, and only the line feed is removed
  json       a record per line of up to 8 MiB, as 'logd consume -format json' prints it. A line
             with "tombstone": true deletes its key, which needs a topic with keys. A line with
             "due" or "priority" overrides -delay and -priority. "id" is a line's request id
  array      one or more JSON arrays; each element is a value
  documents  one or more JSON documents, which may be indented; each is a value
  csv        a table with a header, separated by commas, semicolons, tabs or |; each row
             becomes a JSON object of strings

A line of -input json stays in its "partition", so a copy has each record where the original has
it. If -topic lacks that partition, the command warns, and the record goes to that of its key.

The command prints how many records were acknowledged. After a failure, the first 'acked'
records are in the log, and some of the later ones may be; -skip resumes after them.

With -expected-offset, the records are one atomic batch of at most 1 MiB: all are appended
from exactly that offset on, or none is.

With -delay, the records are scheduled jobs: queues deliver them later, but cursors and plain
readers see them at once. A duration counts from each record's append. A time without a zone is
local. The jobs must be due within the topic's retention period.

With -id-field, the import is idempotent: a record whose id the cluster remembers, for 24 hours by
default, counts as a duplicate and is not appended again.`,
		Examples: `produce -topic orders hello "and good morning"
produce -topic orders -record-key user-7 -header source=shop paid
produce -topic orders -key-separator : <records.txt
produce -topic orders -key-field customer.id -time-field created_at <orders.jsonl.gz
produce -topic orders -input csv -key-field id <orders.csv
produce -topic orders -input array -array-field items <export.json
produce -topic copy -input json <consumed.jsonl
produce -topic images -file logo.png
produce -topic reminders -delay 1d user-7
produce -topic reminders -input csv -id-field id -due-field send_at <reminders.csv
produce -topic mail -priority 1 reset-password
produce -topic orders -expected-offset 42 paid shipped`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			format := cli.FormatFlag(fs)
			window := fs.Int("window", 0, "largest `number` of records in flight. Default: as many as fit into 8 MiB,\nor 1024 of those with a due time, priority, id or partition")
			topic := topicFlag(fs, "`topic` to append to"+defaultTopicUsage)
			expected := fs.Uint64("expected-offset", 0, "append only if the first record gets this `offset`; needs -topic. Default: any")
			keepsPartitions := fs.Bool("keep-partitions", true, "with -input json: append each record to the partition that its line names.\nfalse: to the partition of its key. Default: true")
			var due dueFlags
			due.bind(fs)
			input := bindProduceInput(fs, env)
			return func(ctx context.Context, values []string) error {
				if cli.IsSet(fs, "window") && *window < 1 {
					return cli.Usagef("-window %d: use at least 1", *window)
				}
				for _, name := range []string{"expected-offset", "delay", "priority", "id-field", "due-field"} {
					if cli.IsSet(fs, name) && *topic == "" {
						return cli.Usagef("-%s needs -topic; the unnamed log is -topic default", name)
					}
				}
				if err := input.check(fs, values); err != nil {
					return err
				}
				stdin := cli.InputStream(env.Stdin)
				isLikeTopic := *topic == "" && len(values) == 1 && record.CheckTopic(values[0]) == nil
				if isLikeTopic && hasUnreadInput(ctx, stdin, inputPatience) {
					return cli.Usagef("nothing was appended: %q would be a record's value, and standard input would stay unread. "+
						"To append the input, write -topic %[1]s; to append that value, add -topic default or </dev/null", values[0])
				}
				leader, err := connect.FindLeader(ctx)
				if cli.IsSet(fs, "key") && !cli.IsSet(fs, "cert") && err != nil {
					err = fmt.Errorf("%w; to set the key of records, use -record-key", err)
				}
				if err != nil {
					return err
				}
				defer leader.Close()
				c := leader.Client
				var in produce.Input
				switch {
				case len(values) > 0:
					in = input.Values(values)
				case len(input.files) > 0:
					in = input.Files(input.files, env.Stdin)
				default:
					in = input.Read(env.Stdin)
					if env.Interactive {
						fmt.Fprintln(env.Stderr, "Each line that you type is a record. Press Ctrl-D to end.")
						env.Terminal = false // progress would overwrite what the user types
					}
				}
				if len(values)+len(input.files) > 0 && !slices.Contains(input.files, "-") {
					defer warnOfIgnoredInput(ctx, env, isLikeTopic) // by then, the writer of a pipe has had time to begin
				}
				target := produce.Target{Topic: *topic, Due: due.Due, Timeout: connect.Timeout}
				if cli.IsSet(fs, "expected-offset") {
					target.Expected = expected
				}
				if *keepsPartitions {
					in = in.KeepingPartitions(ctx, c, target, warnf(env))
				} else {
					in = in.WithoutPartitions()
				}
				if target.Expected != nil {
					at, err := produce.Batch(ctx, c, target, in)
					return errors.Join(writeProduceResult(env.Stdout, *format, at, 0), err)
				}
				// An interrupt must not end the stream, or the outcome of the records in flight would be unknown.
				sendCtx := context.WithoutCancel(ctx)
				p, err := produce.NewStreamer(sendCtx, c, cli.Topic(c, *topic), target, *window)
				if err != nil {
					return err
				}
				progress := showProduceProgress(env, p)
				err = produce.Stream(ctx, p, in, connect.Timeout)
				progress.Stop()
				at := p.Progress()
				if err != nil && at.Acked > 0 {
					err = fmt.Errorf("%w\n%s", err, resumeAdvice(at, input.Skip))
				}
				return errors.Join(writeProduceResult(env.Stdout, *format, at, p.Duplicates()), err)
			}
		},
	}
}

func parseDue(text string) (client.Due, error) {
	delay, at, err := syntax.ParseDue(text, time.Now())
	due := client.After(delay)
	if at != nil {
		due = client.At(*at)
		delay = time.Until(*at)
	}
	if delay > record.MaxDelay {
		err = fmt.Errorf("a job can be due at most %s ahead", syntax.Duration(record.MaxDelay))
	}
	return due, err
}

// produceInput holds the flags that say where records come from.
type produceInput struct {
	produce.Parser
	files listFlag
}

func bindProduceInput(fs *flag.FlagSet, env cli.Env) *produceInput {
	in := &produceInput{Parser: produce.Parser{Warnf: warnf(env)}}
	separator := func(p *string) func(string) error {
		return func(s string) error {
			*p = cli.Unescape(s)
			if s == "" {
				return errors.New("write at least one character")
			}
			return nil
		}
	}
	cli.ChoiceVar(fs, &in.Format, "input", "form of the input. Default: text, but a carriage return stays\n"+
		"unless the input has a byte-order mark or its lines have keys or times", "text", "raw", "json", "array", "documents", "csv")
	fs.StringVar(&in.ArrayField, "array-field", "", "`field` of each document that holds the array of -input array, like data.items")
	bindTable(fs, &in.Table)
	fs.Var(&in.files, "file", "`file` to append as one record, byte for byte; - is standard input. May be repeated")
	fs.Func("delimiter", "`text` that ends a record in the input; may contain \\n, \\r, \\t and \\0. Default: \\n", separator(&in.Delimiter))
	fs.StringVar(&in.Key, "record-key", "", "`key` of every record that has no other")
	fs.Func("key-separator", "`text` between the key and the value of each line, like : or \\t", separator(&in.KeySeparator))
	fs.StringVar(&in.Fields.Key, "key-field", "", "JSON `field` or CSV column that is the key, like customer.id; 'id?' may be missing")
	fs.StringVar(&in.Fields.Time, "time-field", "", "JSON `field` or CSV column that is the time, as text or Unix time; UTC unless it has a zone")
	fs.StringVar(&in.Fields.ID, "id-field", "", "JSON `field` or CSV column that is the record's request id; needs -topic")
	fs.StringVar(&in.Fields.Due, "due-field", "", "JSON `field` or CSV column with the job's delay or due time, UTC by default; needs -topic")
	fs.Uint64Var(&in.Skip, "skip", 0, "`number` of records to leave out at the beginning, to resume an import. Default: 0")
	headerFlag(fs, &in.Headers)
	return in
}

func bindTable(fs *flag.FlagSet, table *produce.Table) {
	fs.Func("csv-separator", "`character` between the cells of -input csv, like ';' or \\t. Default: that of the first row", func(s string) error {
		table.Separator = cli.Unescape(s)
		if !produce.IsSeparator(table.Separator) {
			return errors.New(`write one ASCII character other than a quote or a line end, like ';' or '\t'`)
		}
		return nil
	})
	fs.Func("csv-columns", "`names` of the columns, like id,total, if -input csv has no header", func(s string) error {
		if s == "" {
			return errors.New("write names with commas between them")
		}
		table.Columns = strings.Split(s, ",")
		return nil
	})
	fs.Uint64Var(&table.StartLine, "csv-start-line", 0, "`number` of the line at which -input csv begins, after a title. It also confirms a header\nthat looks like data. Default: 1")
}

func headerFlag(fs *flag.FlagSet, headers *[]*logv1.Header) {
	fs.Func("header", "`name=value` or name:value, a header for every record. May be repeated", func(s string) error {
		name, value, found := strings.Cut(s, "=")
		if !found || strings.Contains(name, ": ") { // as rpk and curl write it
			name, value, found = strings.Cut(s, ":")
			value = strings.TrimPrefix(value, " ")
		}
		if !found || name == "" {
			return errors.New("write name=value")
		}
		*headers = append(*headers, &logv1.Header{Key: name, Value: []byte(value)})
		return nil
	})
}

func (in *produceInput) check(fs *flag.FlagSet, values []string) error {
	for _, name := range []string{"csv-separator", "csv-columns", "csv-start-line"} {
		if cli.IsSet(fs, name) && in.Format != produce.CSV {
			return cli.Usagef("-%s needs -input csv", name)
		}
	}
	switch err := cli.Excludes(fs, "file", "input", "delimiter", "key-separator", "key-field", "time-field", "id-field", "due-field"); {
	case err != nil:
		return fmt.Errorf("%w: -file makes one record of a whole file. For a record per line, write <%s", err, cli.ShellQuote(in.files[0]))
	case len(values) > 0 && len(in.files) > 0:
		return cli.Usagef("unexpected argument %q: write -file before each file, and -topic before the topic", values[0])
	case len(values) > 0 && in.Format.SpansLines():
		return cli.Usagef("unexpected argument %q: -input %s reads standard input; for a file, write <%s", values[0], in.Format, cli.ShellQuote(values[0]))
	case len(values) > 0 && in.Delimiter != "":
		return cli.Usagef("unexpected argument %q: -delimiter is for standard input", values[0])
	case in.ArrayField != "" && in.Format != produce.Array:
		return cli.Usagef("-array-field needs -input array")
	case in.Format == produce.CSV && in.Delimiter != "":
		return cli.Usagef("-input csv takes no -delimiter; -csv-separator names the character between cells")
	case in.Format == produce.JSON && in.KeySeparator+in.Fields.Key+in.Fields.Time != "":
		return cli.Usagef("the lines of -input json have their own key and time; for an ordinary JSON Lines file, leave out -input")
	case in.Format == produce.JSON && in.Fields.ID+in.Fields.Due != "":
		return cli.Usagef("the lines of -input json have their own id and due; for an ordinary JSON Lines file, leave out -input")
	case in.Format.SpansLines() && in.KeySeparator+in.Delimiter != "":
		return cli.Usagef("-input %s takes neither -key-separator nor -delimiter; use -key-field for keys", in.Format)
	}
	return cli.Excludes(fs, "key-separator", "key-field", "time-field", "id-field", "due-field")
}

// inputPatience is how long the writer of a pipe gets for its first byte. Many programs inherit a pipe to which nobody writes.
const inputPatience = time.Second

// hasUnreadInput reports whether input waits that seems to be meant for this command. It must not read to find out, since the
// input may belong to a loop around the command.
func hasUnreadInput(ctx context.Context, stdin cli.Stream, patience time.Duration) bool {
	if offset, size := stdin.Position(); !stdin.IsPipe() {
		return offset == 0 && size > 0 // a loop has already read from its file
	}
	for end := time.Now().Add(patience); ; {
		pipe := stdin.Pipe()
		if pipe.Unread > 0 || pipe.Closed || !time.Now().Before(end) || wait.Sleep(ctx, 5*time.Millisecond) != nil {
			return pipe.Unread > 0
		}
	}
}

// warnOfIgnoredInput is for input that may belong to a loop around the command, or that may never come.
func warnOfIgnoredInput(ctx context.Context, env cli.Env, isLikeTopic bool) {
	stdin := cli.InputStream(env.Stdin)
	if hasUnreadInput(ctx, stdin, 0) || isLikeTopic && stdin.IsPipe() && !stdin.Pipe().Closed {
		warnf(env)("standard input stays unread, since the command has values or -file. To append the input, leave them out, " +
			"and name the topic with -topic; to hide this warning, add </dev/null")
	}
}

func showProduceProgress(env cli.Env, p *produce.Streamer) *cli.Progress {
	start := time.Now()
	stdin := cli.InputStream(env.Stdin)
	return cli.ShowProgress(env, func() string {
		at := p.Progress()
		line := fmt.Sprintf("produced %d  acked %d  %.0f/s", at.Sent, at.Acked, float64(at.Acked)/time.Since(start).Seconds())
		if offset, size := stdin.Position(); offset > 0 && offset <= size {
			line += fmt.Sprintf("  %d%% of %s", 100*offset/size, syntax.Size(uint64(size)))
		}
		return line
	})
}

// resumeAdvice says how to continue after a failure.
func resumeAdvice(at client.Acked, skipped uint64) string {
	text := fmt.Sprintf("Records appended: %d. To resume after them, run the command with -skip %d.", at.Acked, skipped+at.Acked)
	if at.Sent > at.Acked {
		text += fmt.Sprintf(" Up to %d more may be in the log after %s, and would then be duplicated unless they have ids.", at.Sent-at.Acked, locationText(at.Last, at.LastPartition))
	}
	return text
}

// locationText names an offset, and its partition unless that is nil.
func locationText(offset uint64, partition *uint32) string {
	if partition == nil {
		return fmt.Sprintf("offset %d", offset)
	}
	return fmt.Sprintf("offset %d in partition %d", offset, *partition)
}

type produceResult struct {
	Produced uint64  `json:"produced"`
	Acked    uint64  `json:"acked"`
	First    *uint64 `json:"first_offset,omitempty"` // absent: nothing was acknowledged
	Last     *uint64 `json:"last_offset,omitempty"`

	FirstPartition *uint32 `json:"first_partition,omitempty"` // for the bare name of a topic with several
	LastPartition  *uint32 `json:"last_partition,omitempty"`

	Duplicates uint64 `json:"duplicates,omitempty"` // among the acknowledged
}

func writeProduceResult(w io.Writer, format cli.Format, at client.Acked, duplicates uint64) error {
	out := produceResult{Produced: at.Sent, Acked: at.Acked, Duplicates: duplicates}
	text := fmt.Sprintf("produced %d  acked %d", at.Sent, at.Acked)
	if at.LastPartition != nil {
		out.FirstPartition = cmp.Or(at.FirstPartition, new(uint32)) // the topic may have grown meanwhile
		out.LastPartition = at.LastPartition
	}
	if at.Acked > 0 {
		out.First = &at.First
		out.Last = &at.Last
		text += fmt.Sprintf("  first %s  last %s", locationText(at.First, out.FirstPartition), locationText(at.Last, out.LastPartition))
	}
	if duplicates > 0 {
		text += fmt.Sprintf("  duplicates %d", duplicates)
	}
	return format.Answer(w, out, text+"\n")
}
