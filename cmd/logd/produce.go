package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/cli/produce"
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
				conditional := cli.IsSet(fs, "expected-offset")
				if conditional && *topic == "" {
					return cli.Usagef("-expected-offset needs -topic; the unnamed log is -topic default")
				}
				c, err := connect.Dial()
				if cli.IsSet(fs, "key") && !cli.IsSet(fs, "cert") && err != nil {
					err = fmt.Errorf("%w; to set the key of records, use -record-key", err)
				}
				if err != nil {
					return err
				}
				defer c.Close()
				in := produce.Lines(env.Stdin, []byte(*key))
				if len(values) > 0 {
					in = produce.Values(values, []byte(*key))
				} else if env.Interactive {
					fmt.Fprintln(env.Stderr, "Each line that you type is a record. Press Ctrl-D to end.")
				}
				if conditional {
					at, err := produce.Batch(ctx, c, cli.Topic(c, *topic).PartAt(*expected), in, connect.Timeout)
					return errors.Join(writeProduceResult(env.Stdout, *format, at), err)
				}
				p, err := cli.Topic(c, *topic).Producer(context.WithoutCancel(ctx), *window) // Close ends it after the last acknowledgement
				if err != nil {
					return err
				}
				start := time.Now()
				progress := cli.ShowProgress(env, func() string {
					at := p.Progress()
					return fmt.Sprintf("produced %d  acked %d  %.0f/s", at.Sent, at.Acked, float64(at.Acked)/time.Since(start).Seconds())
				})
				err = produce.Stream(ctx, p, in, connect.Timeout)
				progress.Stop()
				return errors.Join(writeProduceResult(env.Stdout, *format, p.Progress()), err)
			}
		},
	}
}

type produceResult struct {
	Produced uint64  `json:"produced"`
	Acked    uint64  `json:"acked"`
	First    *uint64 `json:"first_offset,omitempty"` // absent: nothing was acknowledged
	Last     *uint64 `json:"last_offset,omitempty"`
}

func writeProduceResult(w io.Writer, format cli.Format, at client.Acked) error {
	out := produceResult{Produced: at.Sent, Acked: at.Acked}
	text := fmt.Sprintf("produced %d  acked %d", at.Sent, at.Acked)
	if at.Acked > 0 {
		out.First, out.Last = &at.First, &at.Last
		text += fmt.Sprintf("  first offset %d  last offset %d", at.First, at.Last)
	}
	return format.Answer(w, out, text+"\n")
}
