package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/cli"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func produceCommand() cli.Command {
	return cli.Command{
		Name:     "produce",
		Synopsis: "Append values or the lines of standard input",
		Args:     "[<value>...]",
		Long: `Appends each value as a record. Without values, it appends each line of standard input, in
order. It removes only the line feed, so a carriage return stays, and an empty line is an
empty record. Then it prints how many records were acknowledged. After a failure, the first
'acked' records are in the log, and some of the later ones may be.

The first record creates its -topic. With -expected-offset, the records are one batch of at
most 1 MiB: all are appended from exactly that offset on, or none is.`,
		Examples: `produce hello "and good morning"
produce -topic orders <records.txt
produce -topic orders -expected-offset 42 paid shipped
produce -record-key user-7 -address unix:///run/logproxy.sock <records.txt`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			format := cli.FormatFlag(fs)
			window := fs.Int("window", client.DefaultWindow, fmt.Sprintf("largest `number` of records in flight. Default: %d", client.DefaultWindow))
			key := fs.String("record-key", "", "`key` of every record")
			topic := topicFlag(fs, "`topic` to append to"+defaultTopicUsage)
			expected := fs.Uint64("expected-offset", 0, "append only if the first record gets this `offset`; needs -topic. Default: any")
			return func(ctx context.Context, values []string) error {
				if *window < 1 {
					return cli.Usagef("-window %d: use at least 1", *window)
				}
				conditional := isSet(fs, "expected-offset")
				if conditional && *topic == "" {
					return cli.Usagef("-expected-offset needs -topic; the unnamed log is -topic default")
				}
				c, err := connect.Dial()
				if isSet(fs, "key") && !isSet(fs, "cert") && err != nil {
					err = fmt.Errorf("%w; to set the key of records, use -record-key", err)
				}
				if err != nil {
					return err
				}
				defer c.Close()
				read := func(ctx context.Context, lines chan<- line) { readLines(ctx, env.Stdin, lines) }
				if len(values) > 0 {
					read = func(ctx context.Context, lines chan<- line) { readValues(ctx, values, lines) }
				} else if env.Interactive {
					fmt.Fprintln(env.Stderr, "Each line that you type is a record. Press Ctrl-D to end.")
				}
				if conditional {
					at, err := produceAt(ctx, c, topic.on(c).PartAt(*expected), read, []byte(*key), connect.Timeout)
					return errors.Join(writeProduceResult(env.Stdout, *format, at), err)
				}
				p, err := topic.on(c).Producer(context.WithoutCancel(ctx), *window) // Close ends it after the last acknowledgement
				if err != nil {
					return err
				}
				err = produce(ctx, env, p, read, []byte(*key), connect.Timeout)
				return errors.Join(writeProduceResult(env.Stdout, *format, p.Progress()), err)
			}
		},
	}
}

// isSet returns whether the command line contains a flag.
func isSet(fs *flag.FlagSet, name string) (found bool) {
	fs.Visit(func(f *flag.Flag) { found = found || f.Name == name })
	return found
}

// produce sends each line of the input as a record, until the input ends, a record fails or ctx ends. Then it waits
// for the records in flight.
func produce(ctx context.Context, env cli.Env, p *client.Producer, read lineReader, key []byte, grace time.Duration) error {
	start := time.Now()
	progress := cli.ShowProgress(env, func() string {
		at := p.Progress()
		return fmt.Sprintf("produced %d  acked %d  %.0f/s", at.Sent, at.Acked, float64(at.Acked)/time.Since(start).Seconds())
	})
	defer progress.Stop()

	err := sendLines(ctx, read, key, p.Send)
	closeCtx, cancel := ctx, context.CancelFunc(func() {})
	if ctx.Err() != nil {
		// After an interrupt, wait for the records that were sent, but not forever.
		err = errors.New("interrupted")
		closeCtx, cancel = context.WithTimeout(context.WithoutCancel(ctx), grace)
	}
	defer cancel()
	closeErr := p.Close(closeCtx)
	if err == nil {
		return closeErr
	}
	return err // an error from Close is the same error, or a result of it
}

// line is a line of input. A line with err is the last one.
type line struct {
	text []byte
	err  error
}

// lineReader sends lines until there are no more or ctx ends.
type lineReader func(ctx context.Context, lines chan<- line)

func sendLines(ctx context.Context, read lineReader, key []byte, send func(context.Context, *logv1.Record) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lines := make(chan line) // unbuffered: the window limits how far ahead to read
	// Read in a goroutine, so that an interrupt is noticed while waiting for input. It is not
	// joined, since the read of a terminal cannot be interrupted.
	go read(ctx, lines)
	for {
		select {
		case l := <-lines:
			if errors.Is(l.err, io.EOF) {
				return nil
			}
			if l.err != nil {
				return l.err
			}
			if err := send(ctx, &logv1.Record{Value: l.text, Key: key}); err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func readValues(ctx context.Context, values []string, lines chan<- line) {
	for i := range len(values) + 1 {
		l := line{err: io.EOF}
		if i < len(values) {
			l = line{text: []byte(values[i])}
		}
		select {
		case lines <- l:
		case <-ctx.Done():
			return
		}
	}
}

func readLines(ctx context.Context, r io.Reader, lines chan<- line) {
	scanner := bufio.NewScanner(r)
	scanner.Buffer(make([]byte, 0, 64<<10), int(config.MiB)) // larger than any record can be
	scanner.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		return splitLines(data, atEOF && scanner.Err() == nil) // a failed read may have cut the last line
	})
	n := 0
	for {
		var l line
		if scanner.Scan() {
			n++
			l.text = bytes.Clone(scanner.Bytes())
		} else if l.err = scanner.Err(); l.err == nil {
			l.err = io.EOF
		}
		if errors.Is(l.err, bufio.ErrTooLong) || len(l.text) > int(config.MaxRecordSize) {
			at := n
			if l.err != nil {
				at++ // the line that did not fit was not counted
			}
			l.err = fmt.Errorf("line %d is too long: a record has at most %d bytes", at, config.MaxRecordSize)
		}
		select {
		case lines <- l:
			if l.err != nil {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// splitLines is bufio.ScanLines, but keeps carriage returns.
func splitLines(data []byte, atEOF bool) (int, []byte, error) {
	if i := bytes.IndexByte(data, '\n'); i >= 0 {
		return i + 1, data[:i], nil
	}
	if atEOF && len(data) > 0 {
		return len(data), data, nil
	}
	return 0, nil, nil
}

type produceResult struct {
	Produced uint64  `json:"produced"`
	Acked    uint64  `json:"acked"`
	First    *uint64 `json:"first_offset,omitempty"` // absent: nothing was acknowledged
	Last     *uint64 `json:"last_offset,omitempty"`
}

func writeProduceResult(w io.Writer, format cli.Format, at client.Acked) error {
	if format == cli.JSON {
		out := produceResult{Produced: at.Sent, Acked: at.Acked}
		if at.Acked > 0 {
			out.First, out.Last = &at.First, &at.Last
		}
		return cli.WriteJSON(w, out)
	}
	text := fmt.Sprintf("produced %d  acked %d", at.Sent, at.Acked)
	if at.Acked > 0 {
		text += fmt.Sprintf("  first offset %d  last offset %d", at.First, at.Last)
	}
	_, err := fmt.Fprintln(w, text)
	return err
}
