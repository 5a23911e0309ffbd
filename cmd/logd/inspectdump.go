package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math"
	"path/filepath"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/cli"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/offline"
)

func inspectDumpCommand() cli.Command {
	return cli.Command{
		Name:     "inspect dump",
		Synopsis: "Show the entries of a stopped node",
		Args:     "<data dir>",
		Long: `Shows the entries of the log: one line for each entry, followed by an indented line for each
batch and, with -records, for each record. For each batch, the command decides again whether
it was accepted, as the node did. Entries above the known commit index may never have become
part of the log. A batch for topics has a line for each part; a joined part was accepted or
refused together with the one before it. Each mark has a line too: it tells a cursor or a
queue about a record.

With -format json, each entry is an object on its own line. The node must be stopped. The
command changes nothing.`,
		Examples: `inspect dump /var/lib/logd/data
inspect dump -entries 1000-1010 -records /var/lib/logd/data
inspect dump -topic orders -offsets 42-42 -records -format json /var/lib/logd/data`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			format := cli.FormatFlag(fs)
			entries := fs.String("entries", "", "`first-last` entries to show. Default: all")
			offsets := fs.String("offsets", "", "`first-last` offsets: show only batches that contain some of them")
			topic := topicFlag(fs, "show only the batches and marks of this `topic`. Default: all or, with -offsets, \"default\"")
			records := fs.Bool("records", false, "also show the records")
			return func(ctx context.Context, args []string) error {
				d := dump{format: *format, records: *records, byOffset: *offsets != "", topic: string(*topic)}
				var err error
				switch {
				case *entries != "" && *offsets != "":
					return cli.Usagef("use either -entries or -offsets")
				case d.byOffset:
					d.topic = cmp.Or(d.topic, record.DefaultTopic)
					d.from, d.to, err = parseRange("offsets", *offsets)
				default:
					d.from, d.to, err = parseRange("entries", *entries)
				}
				if err != nil {
					return err
				}
				o, err := openOffline(args)
				if err != nil {
					return err
				}
				d.out = bufio.NewWriterSize(env.Stdout, 64<<10)
				err = d.run(ctx, o)
				return errors.Join(err, d.out.Flush(), o.Close())
			}
		},
	}
}

// parseRange parses "first-last". Both numbers are optional.
func parseRange(name, text string) (from, to uint64, err error) {
	a, b, dash := strings.Cut(text, "-")
	if !dash {
		b = a
	}
	to = math.MaxUint64
	if a != "" {
		from, err = strconv.ParseUint(a, 10, 64)
	}
	if b != "" && err == nil {
		to, err = strconv.ParseUint(b, 10, 64)
	}
	if err != nil || from > to {
		return 0, 0, cli.Usagef("-%s %q: write a number, or two like 10-20", name, text)
	}
	return from, to, nil
}

type dump struct {
	out      *bufio.Writer
	format   cli.Format
	records  bool
	byOffset bool
	topic    string // "": all
	from, to uint64 // offsets if byOffset, and otherwise indexes of entries
}

type (
	dumpedEntry struct {
		Index   uint64        `json:"index"`
		Term    uint64        `json:"term"`
		Type    string        `json:"type"`
		Time    string        `json:"time,omitempty"`
		Commit  uint64        `json:"commit_known_index"`
		Segment string        `json:"segment"`
		Place   int64         `json:"place"`
		Bytes   int           `json:"payload_bytes"`
		CRC     string        `json:"payload_crc"`
		Says    string        `json:"says,omitempty"`
		Servers []string      `json:"servers,omitempty"`
		Error   string        `json:"error,omitempty"`
		Batches []dumpedBatch `json:"batches,omitempty"`
		Marks   []dumpedMark  `json:"marks,omitempty"`
	}
	dumpedBatch struct {
		Verdict  string           `json:"verdict"`
		Topic    string           `json:"topic,omitempty"` // absent: the leader refused the part
		Position *record.Position `json:"position,omitempty"`
		Expected *record.Offset   `json:"expected_offset,omitempty"`
		Joined   bool             `json:"joined,omitempty"`
		Offset   *record.Offset   `json:"first_offset,omitempty"`
		Count    uint32           `json:"count"`
		Producer string           `json:"producer,omitempty"`
		Epoch    uint32           `json:"epoch"`
		Sequence uint64           `json:"first_sequence"`
		Key      string           `json:"request_key,omitempty"`
		Time     string           `json:"time,omitempty"`
		Bytes    int              `json:"bytes"`
		Records  []recordJSON     `json:"records,omitempty"`
	}
)

var errRangeEnd = errors.New("enough")

func (d *dump) run(ctx context.Context, o *offline.Node) error {
	if d.format == cli.Table {
		fmt.Fprintf(d.out, "%-10s %-6s %-14s %-30s %-10s %-9s %-8s %s\n", "INDEX", "TERM", "TYPE", "TIME", "COMMIT", "BYTES", "CRC", "PLACE")
	}
	before := len(o.Findings())
	from := d.from
	if d.byOffset {
		position, err := o.PositionBefore(d.topic, record.Offset(d.from))
		if err != nil {
			return err
		}
		from = uint64(position)
	}
	err := o.Entries(from, d.byOffset, func(e *offline.Entry) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if !d.byOffset && e.Index < d.from {
			return nil
		}
		if !d.byOffset && e.Index > d.to {
			return errRangeEnd
		}
		shown, past := d.convertEntry(e)
		if past && d.topic == record.DefaultTopic { // any other topic may be recreated later, and start at offset 0 again
			return errRangeEnd
		}
		if d.topic != "" && len(shown.Batches)+len(shown.Marks) == 0 {
			return nil
		}
		return d.write(shown)
	})
	if errors.Is(err, errRangeEnd) {
		err = nil
	}
	if err != nil {
		return err
	}
	if damage := o.Findings()[before:]; len(damage) > 0 {
		return fmt.Errorf("found damage in %d places; logd inspect verify shows it", len(damage))
	}
	return nil
}

// convertEntry converts an entry for the output. past is true if the entry is beyond the requested
// offsets.
func (d *dump) convertEntry(e *offline.Entry) (_ *dumpedEntry, past bool) {
	s := &dumpedEntry{
		Index: e.Index, Term: e.Term, Type: e.What, Time: formatUnixNano(e.AppendedAt), Commit: e.Commit,
		Segment: filepath.Base(e.Segment), Place: e.Place, Bytes: len(e.Data), CRC: fmt.Sprintf("%08x", e.PayloadCRC),
		Says: e.Control, Servers: peerNames(e.Servers),
	}
	if e.Err != nil {
		s.Error = e.Err.Error()
	}
	for i := range e.Batches {
		b := &e.Batches[i]
		if d.topic != "" && b.Topic != d.topic {
			continue
		}
		accepted := b.Verdict == offline.VerdictAccepted
		if d.byOffset && (!accepted || b.FirstOffset+record.Offset(b.Count) <= record.Offset(d.from) || b.FirstOffset > record.Offset(d.to)) {
			past = past || accepted && b.FirstOffset > record.Offset(d.to)
			continue
		}
		s.Batches = append(s.Batches, d.convertBatch(b))
	}
	for _, m := range e.Marks {
		if !d.byOffset && (d.topic == "" || m.Topic == d.topic) {
			s.Marks = append(s.Marks, dumpMark(&m.Mark, m.Verdict))
		}
	}
	return s, past && len(s.Batches) == 0
}

func (d *dump) convertBatch(b *offline.Batch) dumpedBatch {
	s := dumpedBatch{
		Verdict: b.Verdict, Topic: b.Topic, Count: b.Count, Epoch: b.Epoch, Sequence: b.FirstSeq, Time: formatUnixNano(b.Timestamp), Bytes: len(b.Records),
	}
	if b.Producer != [16]byte{} {
		s.Producer = hex.EncodeToString(b.Producer[:])
	}
	if b.Key != [16]byte{} {
		s.Key = hex.EncodeToString(b.Key[:])
	}
	if b.Verdict == offline.VerdictAccepted || b.Verdict == "duplicate" {
		s.Offset = &b.FirstOffset
	}
	if b.Verdict == offline.VerdictAccepted {
		s.Position = &b.Position
	}
	if p := b.Part; p != nil {
		if s.Joined = p.Joined; p.Conditional {
			s.Expected = &p.Expected
		}
	}
	if !d.records {
		return s
	}
	rest := b.Records
	for i := range uint64(b.Count) {
		rec, after, err := record.Cut(rest)
		if err != nil {
			break
		}
		var r logv1.Record
		if proto.Unmarshal(rec, &r) != nil {
			r.Value = rec
		}
		r.Offset = uint64(b.FirstOffset) + i
		s.Records = append(s.Records, newRecordJSON(&r))
		rest = after
	}
	return s
}

func (d *dump) write(e *dumpedEntry) error {
	if d.format == cli.JSON {
		line, err := json.Marshal(e)
		if err != nil {
			return err
		}
		_, err = d.out.Write(append(line, '\n'))
		return err
	}
	detail := strings.TrimSpace(strings.Join([]string{e.Says, strings.Join(e.Servers, ", "), e.Error}, " "))
	fmt.Fprintf(d.out, "%-10d %-6d %-14s %-30s %-10d %-9d %-8s %s@%d\n", e.Index, e.Term, e.Type, e.Time, e.Commit, e.Bytes, e.CRC, e.Segment, e.Place)
	if detail != "" {
		fmt.Fprintf(d.out, "    %s\n", detail)
	}
	for i := range e.Batches {
		b := &e.Batches[i]
		at := "-"
		if b.Offset != nil {
			at = strconv.FormatUint(uint64(*b.Offset), 10)
		}
		if b.Topic != "" && b.Topic != record.DefaultTopic {
			at += " of topic " + b.Topic
		}
		if b.Expected != nil {
			at += fmt.Sprintf(", expected %d", *b.Expected)
		}
		if b.Joined {
			at += ", joined"
		}
		origin := ""
		if b.Producer != "" {
			origin = fmt.Sprintf(" producer %s epoch %d sequence %d", b.Producer, b.Epoch, b.Sequence)
		}
		if b.Key != "" {
			origin += " request key " + b.Key
		}
		fmt.Fprintf(d.out, "    %s offset %s, %d records, %d bytes%s\n", b.Verdict, at, b.Count, b.Bytes, origin)
		for _, r := range b.Records {
			line, err := json.Marshal(r)
			if err != nil {
				return err
			}
			fmt.Fprintf(d.out, "        %s\n", line)
		}
	}
	for _, m := range e.Marks {
		fmt.Fprintf(d.out, "    %s\n", m)
	}
	return nil
}
