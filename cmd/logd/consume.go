package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"strconv"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/cli/consume"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/record"
)

func consumeCommand() cli.Command {
	return cli.Command{
		Name:     "consume",
		Synopsis: "Print records",
		Long: `Prints the records from -from to the end of the log, one per line: the value or, with -format
json, an object with all fields.

With -follow, the command waits for new records until you interrupt it. It continues after a
restart of the server, but not in the log of another cluster. With -linearizable, it prints
only the record at the offset -from, and finds every record that was acknowledged before.

With -cursor, it begins at that cursor's offset, and commits the records that it has written,
so the next run continues after them. A record in a pipe counts as written even if the reader
ends before it: use -n, not head. After a crash, the last records come again.`,
		Examples: `consume
consume -topic orders -f -from 10m
consume -topic orders -cursor billing
consume -topic orders -cursor billing -exclusive -f
consume -from -5
consume -from 4711 -n 1 -format json
consume -linearizable -from 4711`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			format := cli.FormatFlag(fs)
			topic := topicFlag(fs, "`topic` to read"+defaultTopicUsage)
			follow := fs.Bool("follow", false, "wait for new records at the end of the log")
			fs.BoolVar(follow, "f", false, "the same as -follow")
			from := fs.String("from", "", startUsage+". Default: earliest, with -follow latest")
			limit := fs.Uint64("n", 0, "`number` of records after which to end. Default: no limit")
			linearizable := fs.Bool("linearizable", false, "read only the record at the offset -from, and see everything acknowledged before")
			offsets := fs.Bool("offsets", false, "begin each line with the offset and a tab")
			cursor := fs.String("cursor", "", "`name` of the cursor of -topic to read from and to commit. A new one begins at the lowest offset")
			exclusive := fs.Bool("exclusive", false, "with -cursor: wait until no other exclusive consumer reads the cursor")
			return func(ctx context.Context, _ []string) error {
				style := lineStyle{*format, *offsets, env.Interactive}
				switch hasCursor := cli.IsSet(fs, "cursor"); {
				case hasCursor && (*from != "" || *linearizable):
					return cli.Usagef("-cursor takes neither -from nor -linearizable; 'logd cursor rewind' moves a cursor")
				case hasCursor:
					name := record.Consumer{Topic: *topic, Name: *cursor}
					if err := checkConsumer(name); err != nil {
						return err
					}
					return consume.Cursor(ctx, connect, consume.CursorOptions{
						Consumer: name, Follow: *follow, Exclusive: *exclusive, Limit: *limit, Out: env.Stdout, Line: style.line, Warnf: warnf(env),
					})
				case *exclusive:
					return cli.Usagef("-exclusive needs -cursor")
				}
				start, err := parseFrom(*from, *follow)
				if err != nil {
					return err
				}
				if *linearizable && (!start.Exact || *follow || *limit > 1) {
					return cli.Usagef("-linearizable reads one record: give its offset with -from, and neither -follow nor -n")
				}
				c, err := connect.Dial()
				if err != nil {
					return err
				}
				defer c.Close()
				out := newLineWriter(env.Stdout)
				if *follow && env.Interactive {
					fmt.Fprintln(env.Stderr, "Waiting for new records at the end of the log. Press Ctrl-C to end.")
				}
				show := func(r *logv1.Record) error { return out.writeRecord(r, style) }
				if *linearizable {
					err = consume.One(ctx, cli.Topic(c, *topic), connect.Timeout, start.Offset, show)
				} else {
					err = consume.Range(ctx, cli.Topic(c, *topic), consume.Options{From: start, Follow: *follow, Limit: *limit, Timeout: connect.Timeout}, show)
				}
				switch {
				case err == nil || ctx.Err() == nil:
				case *follow:
					err = nil // users end a tail by an interrupt
				default:
					err = errors.New("interrupted before the last record")
				}
				return errors.Join(err, out.Close())
			}
		},
	}
}

// lineStyle says how a record is printed.
type lineStyle struct {
	format   cli.Format
	offsets  bool
	terminal bool // escape control characters, so that the terminal does not obey them
}

// line returns the line for r, with its line break.
func (s lineStyle) line(r *logv1.Record) (line []byte, err error) {
	if s.format == cli.JSON {
		line, err = json.Marshal(consume.NewRecordJSON(r))
		return append(line, '\n'), err
	}
	if s.offsets {
		line = append(strconv.AppendUint(line, r.GetOffset(), 10), '\t')
	}
	if s.terminal {
		line = appendEscaped(line, r.GetValue())
	} else {
		line = append(line, r.GetValue()...)
	}
	return append(line, '\n'), nil
}

// appendEscaped appends a value for a terminal. It writes control characters, and bytes that are
// not text, as in a Go string.
func appendEscaped(line, value []byte) []byte {
	for len(value) > 0 {
		r, size := utf8.DecodeRune(value)
		if unicode.IsControl(r) && r != '\t' || r == utf8.RuneError && size == 1 {
			quoted := strconv.Quote(string(value[:size]))
			line = append(line, quoted[1:len(quoted)-1]...)
		} else {
			line = append(line, value[:size]...)
		}
		value = value[size:]
	}
	return line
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

func (l *lineWriter) writeRecord(r *logv1.Record, style lineStyle) error {
	line, err := style.line(r)
	if err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	_, err = l.buf.Write(line)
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
