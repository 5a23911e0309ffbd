package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/logd-io/logd/internal/cli"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func consumeCommand() cli.Command {
	return cli.Command{
		Name:     "consume",
		Synopsis: "Print records",
		Long: `Prints the records from -from to the end of the log, one per line: the value or, with -format
json, an object with all fields.

With -follow, the command waits for new records until you interrupt it. It continues after a
restart of the server, but not in the log of another cluster. With -linearizable, it prints
only the record at the offset -from, and finds every record that was acknowledged before.`,
		Examples: `consume
consume -topic orders -f -from 10m
consume -from -5
consume -from 4711 -n 1 -format json
consume -linearizable -from 4711`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			connect := cli.ConnectFlags(fs, env, cli.Sidecar)
			format := cli.FormatFlag(fs)
			topic := topicFlag(fs, "`topic` to read"+unnamedUsage)
			follow := fs.Bool("follow", false, "wait for new records at the end of the log")
			fs.BoolVar(follow, "f", false, "the same as -follow")
			from := fs.String("from", "", "`earliest|latest|offset|time`; -5 are the last five, a time is like 2006-01-02,\n2006-01-02T15:04:05Z or, how long ago, 10m. Default: earliest, with -follow latest")
			limit := fs.Uint64("n", 0, "`number` of records after which to end. Default: no limit")
			linearizable := fs.Bool("linearizable", false, "read only the record at the offset -from, and see everything acknowledged before")
			offsets := fs.Bool("offsets", false, "begin each line with the offset and a tab")
			return func(ctx context.Context, _ []string) error {
				start, err := parseFrom(*from, *follow)
				if err != nil {
					return err
				}
				if *linearizable && (!start.exact || *follow || *limit > 1) {
					return cli.Usagef("-linearizable reads one record: give its offset with -from, and neither -follow nor -n")
				}
				c, err := connect.Dial()
				if err != nil {
					return err
				}
				defer c.Close()
				out := newLineWriter(env.Stdout)
				out.terminal = env.Interactive
				if *follow && env.Interactive {
					fmt.Fprintln(env.Stderr, "Waiting for new records at the end of the log. Press Ctrl-C to end.")
				}
				show := func(r *logv1.Record) error { return out.record(r, *format, *offsets) }
				if *linearizable {
					err = readOne(ctx, topic.on(c), connect.Timeout, start.offset, show)
				} else {
					err = consume(ctx, topic.on(c), connect.Timeout, start, *follow, *limit, show)
				}
				if ctx.Err() != nil {
					err = nil // users end the command by an interrupt
				}
				return errors.Join(err, out.Close())
			}
		},
	}
}

// start is the place where reading begins: an offset, a time, or one end of the log.
type start struct {
	offset   uint64
	exact    bool   // offset was given
	last     uint64 // this many records before the end
	time     time.Time
	earliest bool
	latest   bool
}

func parseFrom(text string, follow bool) (start, error) {
	switch {
	case text == "earliest", text == "" && !follow:
		return start{earliest: true}, nil
	case text == "latest", text == "":
		return start{latest: true}, nil
	}
	if n, err := strconv.ParseUint(text, 10, 64); err == nil {
		return start{offset: n, exact: true}, nil
	}
	if n, err := strconv.ParseUint(strings.TrimPrefix(text, "-"), 10, 64); err == nil && n > 0 {
		return start{last: n}, nil
	}
	if ago, err := time.ParseDuration(text); err == nil && ago >= 0 {
		return start{time: time.Now().Add(-ago)}, nil
	}
	for _, layout := range []string{time.RFC3339Nano, time.DateOnly, "2006-01-02T15:04", "2006-01-02T15:04:05", "2006-01-02 15:04", time.DateTime} {
		if t, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return start{time: t}, nil
		}
	}
	return start{}, cli.Usagef("-from %q: write earliest, latest, an offset, -5 for the last five, a time like 2006-01-02 or 2006-01-02T15:04:05Z, or how long ago, like 10m", text)
}

// readOne shows the record at offset by a linearizable read.
func readOne(ctx context.Context, topic *client.Topic, timeout time.Duration, offset uint64, show func(*logv1.Record) error) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r, err := topic.ReadLinearizable(ctx, offset)
	if err != nil {
		return err
	}
	return show(r)
}

func consume(ctx context.Context, topic *client.Topic, timeout time.Duration, at start, follow bool, limit uint64, show func(*logv1.Record) error) error {
	asking, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	topic, err := topic.Pin(asking) // the offsets below are of this topic, not of a later one with its name
	if err != nil {
		return err
	}
	log, err := topic.Offsets(asking)
	if err != nil {
		return err
	}
	from, to := at.offset, log.Next
	switch {
	case at.earliest:
		from = log.Lowest
	case at.latest:
		from = log.Next
	case at.last > 0:
		from = max(log.Lowest, log.Next-min(at.last, log.Next))
	case !at.time.IsZero():
		if from, err = topic.OffsetAt(asking, at.time); err != nil {
			return err
		}
	case from > log.Next && !follow || from < log.Lowest:
		return &rangeError{from, log}
	}
	if follow {
		to = math.MaxUint64
	}
	if limit > 0 && to-min(from, to) > limit {
		to = from + limit
	}
	if !follow {
		return topic.ConsumeRange(ctx, from, to, show)
	}
	return tail(ctx, topic, from, to, show)
}

// errEnd ends a tail after its last record.
var errEnd = errors.New("end of range")

// tail shows the records [from, to) as they arrive.
func tail(ctx context.Context, topic *client.Topic, from, to uint64, show func(*logv1.Record) error) error {
	if from >= to {
		return nil
	}
	err := topic.Follow(ctx, from, func(r *logv1.Record) error {
		if err := show(r); err != nil {
			return err
		}
		if r.GetOffset()+1 >= to {
			return errEnd
		}
		return nil
	})
	if errors.Is(err, errEnd) {
		return nil
	}
	return err
}

// rangeError reports an offset outside the log.
type rangeError struct {
	offset uint64
	log    client.Offsets
}

func (e *rangeError) Error() string {
	return "offset " + strconv.FormatUint(e.offset, 10) + " is outside the log, which has [" +
		strconv.FormatUint(e.log.Lowest, 10) + ", " + strconv.FormatUint(e.log.Next, 10) + ")"
}

// flushPace is how long a line may wait to be written together with others.
const flushPace = 50 * time.Millisecond

// lineWriter collects lines and writes many of them at once, but at least every flushPace.
type lineWriter struct {
	terminal bool // escape control characters, so that the terminal does not obey them

	stop chan struct{} // closed by Close
	done chan struct{} // closed when the flusher has ended

	mu  sync.Mutex
	buf *bufio.Writer // guarded by mu
}

func newLineWriter(w io.Writer) *lineWriter {
	l := &lineWriter{stop: make(chan struct{}), done: make(chan struct{}), buf: bufio.NewWriterSize(w, 64<<10)}
	go l.flush() // Close waits for it
	return l
}

func (l *lineWriter) flush() {
	defer close(l.done)
	tick := time.NewTicker(flushPace)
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

func (l *lineWriter) record(r *logv1.Record, format cli.Format, offsets bool) error {
	var line []byte
	if format == cli.JSON {
		encoded, err := json.Marshal(shown(r))
		if err != nil {
			return err
		}
		line = encoded
	} else {
		if offsets {
			line = append(strconv.AppendUint(line, r.GetOffset(), 10), '\t')
		}
		if l.terminal {
			line = appendVisible(line, r.GetValue())
		} else {
			line = append(line, r.GetValue()...)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	_, err := l.buf.Write(append(line, '\n'))
	return err
}

// appendVisible appends a value for a terminal. It writes control characters, and bytes that are
// not text, as in a Go string.
func appendVisible(line, value []byte) []byte {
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

// Close writes the remaining lines.
func (l *lineWriter) Close() error {
	close(l.stop)
	<-l.done
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Flush()
}

// shownBytes contains bytes as text or, if they are not text, in base64.
type shownBytes struct {
	Text   string `json:"text,omitempty"`
	Base64 []byte `json:"base64,omitempty"`
}

func show(b []byte) *shownBytes {
	switch {
	case len(b) == 0:
		return nil
	case utf8.Valid(b):
		return &shownBytes{Text: string(b)}
	}
	return &shownBytes{Base64: b}
}

type shownHeader struct {
	Key   string      `json:"key"`
	Value *shownBytes `json:"value,omitempty"`
}

type shownRecord struct {
	Offset  uint64        `json:"offset"`
	Time    string        `json:"time,omitempty"`
	Key     *shownBytes   `json:"key,omitempty"`
	Headers []shownHeader `json:"headers,omitempty"`
	Value   *shownBytes   `json:"value"` // null: empty
}

func shown(r *logv1.Record) shownRecord {
	out := shownRecord{Offset: r.GetOffset(), Key: show(r.GetKey()), Value: show(r.GetValue())}
	if r.GetTimestamp() != 0 {
		out.Time = time.Unix(0, r.GetTimestamp()).UTC().Format(time.RFC3339Nano)
	}
	for _, h := range r.GetHeaders() {
		out.Headers = append(out.Headers, shownHeader{h.GetKey(), show(h.GetValue())})
	}
	return out
}
