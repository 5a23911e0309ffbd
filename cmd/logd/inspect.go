package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/logd-io/logd/cmd/internal/inspect"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/wire/record"
)

func inspectListCommand() cli.Command {
	return cli.Command{
		Name:     "inspect list",
		Synopsis: "Show the contents of a stopped node's directory",
		Args:     "<data dir>",
		Long: `Shows the node's id, its term and vote, where its log begins and ends, how far its own search
for corruption (the scrub) got, and its segments, offset files, checkpoints, packs, topics, cursors
and queues. The node must be stopped. The command changes nothing.

It reads only headers, checkpoints and the newest entries; 'logd inspect verify' reads every
byte. If it finds corruption, it exits with 1.`,
		Examples: `inspect list /var/lib/logd/data
inspect list -format json /var/lib/logd/data >n1.json`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			format := cli.FormatFlag(fs)
			return func(_ context.Context, args []string) error {
				return withStoppedNode(args, func(o *inspect.Node) error { return inspectList(env, o, *format) })
			}
		},
	}
}

func inspectList(env cli.Env, o *inspect.Node, format cli.Format) error {
	d, err := o.List()
	if err != nil {
		return err
	}
	if format == cli.JSON {
		err = cli.WriteJSON(env.Stdout, d)
	} else {
		err = writeListing(env, &d)
	}
	if err == nil && (len(d.Damage) > 0 || d.NextStart.Refused != "") {
		err = cli.ErrReported
	}
	return err
}

// scrubFacts returns the progress of the scrub, the node's background search for corruption, when the node stopped.
func scrubFacts(n *inspect.Scrub) []cli.Fact {
	at := func(t time.Time) string { return t.UTC().Format(time.RFC3339) }
	passes := "-"
	pass := "-"
	corrupt := "-"
	if n != nil {
		passes = fmt.Sprint(n.Passes)
		corrupt = fmt.Sprintf("%d entries", n.Damaged)
		if n.Passes > 0 {
			passes += ", the newest finished " + at(n.Finished)
		}
		if !n.Began.IsZero() {
			pass = fmt.Sprintf("began %s, was at entry %d, %d bytes read", at(n.Began), n.Index, n.Bytes)
		}
	}
	return []cli.Fact{{Name: "Scrubs", Value: passes}, {Name: "Scrub Begun", Value: pass}, {Name: "Known Corrupt", Value: corrupt}}
}

func writeListing(env cli.Env, d *inspect.Listing) error {
	vote := "-"
	if d.VotedFor != "" {
		vote = fmt.Sprintf("%s in term %d", d.VotedFor, d.VotedIn)
	}
	end := "absent"
	if e := d.DurableEnd; e != nil {
		end = fmt.Sprintf("entry %d of term %d, segment %s up to %d", e.Index, e.Term, e.Segment, e.Place)
	}
	word := positionWord(d.Topics != nil)
	facts := []cli.Fact{
		{Name: "Node", Value: cmp.Or(d.NodeID, "-")},
		{Name: "Cluster", Value: cmp.Or(d.Cluster, "-")},
		{Name: "Term", Value: fmt.Sprint(d.Term)},
		{Name: "Vote", Value: vote},
		{Name: "Starts After", Value: fmt.Sprintf("entry %d of term %d, at %s %d", d.Start.Index, d.Start.Term, strings.ToLower(word), d.Start.Offset)},
		{Name: "Durable End", Value: end},
	}
	if n := d.NextStart; n.Refused != "" {
		facts = append(facts, cli.Fact{Name: "Next Start", Value: "refused: " + n.Refused})
	} else {
		facts = append(facts,
			cli.Fact{Name: "Entries", Value: fmt.Sprintf("%d to %d, the last of term %d", n.First, n.Last, n.LastTerm)},
			cli.Fact{Name: "Commit Known", Value: fmt.Sprint(n.CommitKnown)},
			cli.Fact{Name: word + "s", Value: fmt.Sprintf("[%d, %d), as far as the offset index goes", n.LowestPosition, n.NextPosition)})
	}
	if d.Format > 0 {
		facts = append(facts, cli.Fact{Name: "Format", Value: fmt.Sprint(d.Format)})
	}
	if p := d.Packs; p != nil {
		facts = append(facts, cli.Fact{Name: "Packed", Value: fmt.Sprintf("below position %d, in %d runs", p.Position, len(p.Runs))})
		if p.EvictedTo != "" {
			facts = append(facts, cli.Fact{Name: "Evicted To", Value: p.EvictedTo})
		}
	}
	facts = append(facts, scrubFacts(d.Scrub)...)
	if d.TopicsError != "" {
		facts = append(facts, cli.Fact{Name: "Topics", Value: "unknown: " + d.TopicsError})
	}
	if d.Unfinished != "" {
		facts = append(facts, cli.Fact{Name: "Unfinished", Value: d.Unfinished})
	}
	if d.Diverged != "" {
		facts = append(facts, cli.Fact{Name: "Diverged", Value: d.Diverged})
	}
	if err := cli.WriteFacts(env.Stdout, d.DataDir, facts); err != nil {
		return err
	}
	segments := cli.NewRows("SEGMENT", "FIRST", "LAST", "BYTES", "STATE")
	for _, s := range d.Segments {
		last := any(s.Last)
		if s.Last == 0 {
			last = nil
		}
		segments.Add(s.File, s.First, last, s.Bytes, s.State)
	}
	offsets := cli.NewRows("OFFSET FILE", "FIRST", "BYTES")
	for _, f := range d.Offsets {
		offsets.Add(f.File, f.First, f.Bytes)
	}
	checkpoints := cli.NewRows("CHECKPOINT", "INDEX", "TERM", nextColumn(d.Topics != nil), "BYTES", "VERIFIED", "SERVERS")
	for _, c := range d.Checkpoints {
		checkpoints.Add(c.File, c.Index, c.Term, c.Next, c.Bytes, c.Verified, strings.Join(c.Servers, ", "))
	}
	tables := []*cli.Rows{segments, offsets, checkpoints}
	if d.Packs != nil {
		tables = append(tables, packRows(d.Packs))
	}
	if d.Tables != nil {
		rows := cli.NewRows("TABLE", "ROWS")
		for _, t := range d.Tables {
			rows.Add(t.Name, t.Rows)
		}
		tables = append(tables, rows)
	}
	if d.Topics != nil {
		topics := cli.NewRows("TOPIC", "ID", "LOWEST", "NEXT", "RETAIN")
		for _, t := range d.Topics {
			topics.Add(t.Name, t.ID, t.Lowest, t.Next, t.RetainText())
		}
		tables = append(tables, topics)
	}
	if d.Consumers != nil {
		tables = append(tables, savedConsumerRows(d.Consumers))
	}
	for _, rows := range tables {
		fmt.Fprintln(env.Stdout)
		if err := rows.Write(env.Stdout); err != nil {
			return err
		}
	}
	if len(d.Damage) > 0 {
		fmt.Fprintln(env.Stdout, "\nCorruption:")
		writeFindings(env, d.Damage)
	}
	return nil
}

func packRows(p *inspect.Packs) *cli.Rows {
	rows := cli.NewRows("RUN", "BYTES", "STATE", "PACK OR INDEX")
	for _, run := range p.Runs {
		for _, f := range run.Files {
			rows.Add(fmt.Sprintf("[%d, %d)", run.First, run.Next), f.Bytes, f.State, f.File)
		}
	}
	for _, f := range p.Unused {
		rows.Add(nil, f.Bytes, f.State, f.File)
	}
	return rows
}

func inspectVerifyCommand() cli.Command {
	return cli.Command{
		Name:     "inspect verify",
		Synopsis: "Check a stopped node's directory or a backup",
		Args:     "<data dir or backup>",
		Long: `Reads every byte of the log, its checkpoints and Raft's state, and replays the entries to
check the offset index and the checkpoints. It also checks the small files, such as the ids.
It shows each corruption with its file, byte offset and entry, and what the next start will do
about it. The node must be stopped. The command changes nothing.

It checks the hash of each pack, decodes its records, and lists the retained records that no
file of this node has. A pack that the node has yet to fetch is no fault if none is lacking.
It checks evicted packs only if it has the bucket's settings, and then downloads them all.

If there is corruption, it exits with 1. It also shows an unfinished write at the end of the log,
which a power loss leaves and which is harmless.

For a file from logd backup or logd inspect export, the command shows which records it
contains, or exits with 1 if the file is incomplete. The file - is stdin.`,
		Examples: `inspect verify /var/lib/logd/data
inspect verify backup.logd
inspect verify -format json /var/lib/logd/data`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			format := cli.FormatFlag(fs)
			settings := bucketFlags(fs, env)
			return func(ctx context.Context, args []string) error {
				if len(args) == 1 && isBackup(args[0]) {
					return verifyBackup(env, args[0], *format)
				}
				return withNodeAndBucket(ctx, env, args, settings, true, func(o *inspect.Node) error { return inspectVerify(ctx, env, o, *format) })
			}
		},
	}
}

func inspectVerify(ctx context.Context, env cli.Env, o *inspect.Node, format cli.Format) error {
	out, err := o.Check(entryMeter(ctx, env, "verifying"))
	if err != nil {
		return err
	}
	if format == cli.JSON {
		err = cli.WriteJSON(env.Stdout, out)
	} else {
		writeFindings(env, out.Damage)
		writeLosses(env.Stdout, out.Lost)
		if out.Packs > 0 {
			fmt.Fprintf(env.Stdout, "Packs: %d files, %d bytes\n", out.Packs, out.PackBytes)
		}
		if out.UncheckedBytes > 0 {
			fmt.Fprintf(env.Stdout, "Not checked: %d bytes that are evicted to %s. To check them too, give -config.\n", out.UncheckedBytes, o.EvictedTo)
		}
		if out.Warning != "" {
			fmt.Fprintf(env.Stdout, "Warning: %s\n", out.Warning)
		}
		if out.Refused != "" {
			fmt.Fprintf(env.Stdout, "A start now would find: %s\n", out.Refused)
		}
		_, err = fmt.Fprintf(env.Stdout, "==> %d entries, %d records, %d bytes; %d corrupt ranges\n", out.Entries, out.Records, out.Bytes, len(out.Damage))
	}
	if err == nil && (len(out.Damage)+len(out.Lost) > 0 || out.Refused != "") {
		err = cli.ErrReported
	}
	return err
}

func writeLosses(w io.Writer, lost []offline.Loss) {
	for _, l := range lost {
		fmt.Fprintf(w, "This node lacks %s.\n", l)
	}
}

// writeFindings prints the corruption for people.
func writeFindings(env cli.Env, list []inspect.Finding) {
	for _, d := range list {
		at := ""
		if d.Index > 0 {
			at = fmt.Sprintf(" (entry %d)", d.Index)
		}
		fmt.Fprintf(env.Stdout, "%s: %s at byte %d%s: %s\n    %s\n", d.File, d.Kind, d.Place, at, d.What, d.Consequence)
	}
}

func inspectDumpCommand() cli.Command {
	return cli.Command{
		Name:     "inspect dump",
		Synopsis: "Show the entries of a stopped node",
		Args:     "<data dir>",
		Long: `Shows the entries of the log: one line for each entry, followed by an indented line for each
batch and, with -records, for each record. For each batch, the command decides again whether
it was accepted, as the node did. Entries above the known commit index may never have become
part of the log. A batch for topics has a line for each part; a joined part was accepted or
refused together with the one before it. Each progress update (a cursor's commit or a queue's
ack) has a line too, labelled "mark".

Retained batches whose entries have left the log come first, with the type "packed". Erased
records are shown as placeholders. Only the records of an accepted batch have offsets.

With -format json, each entry is an object on its own line. The node must be stopped. The
command changes nothing.`,
		Examples: `inspect dump /var/lib/logd/data
inspect dump -entries 1000-1010 -records /var/lib/logd/data
inspect dump -topic orders -offsets 42-42 -records -format json /var/lib/logd/data`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			format := cli.FormatFlag(fs)
			settings := bucketFlags(fs, env)
			entries := fs.String("entries", "", "`first-last` entries to show. Default: all")
			offsets := fs.String("offsets", "", "`first-last` offsets: show only batches that contain some of them")
			topic := topicFlag(fs, "show only the batches, commits and acks of this `topic`. Default: all or, with -offsets, \"default\"")
			records := fs.Bool("records", false, "also show the records")
			return func(ctx context.Context, args []string) error {
				d := inspect.DumpOptions{Records: *records, ByOffset: *offsets != "", Topic: *topic}
				var err error
				switch {
				case *entries != "" && *offsets != "":
					return cli.Usagef("use either -entries or -offsets")
				case d.ByOffset:
					d.Topic = cmp.Or(d.Topic, record.DefaultTopic)
					d.From, d.To, err = parseRange("offsets", *offsets)
				default:
					d.From, d.To, err = parseRange("entries", *entries)
				}
				if err != nil {
					return err
				}
				return withNodeAndBucket(ctx, env, args, settings, false, func(o *inspect.Node) error {
					out := bufio.NewWriterSize(env.Stdout, 64<<10)
					if *format == cli.Table {
						fmt.Fprintf(out, "%-10s %-6s %-14s %-30s %-10s %-9s %-8s %s\n", "INDEX", "TERM", "TYPE", "TIME", "COMMIT", "BYTES", "CRC", "PLACE")
					}
					dumped := cli.ShowOutputCounter(env, "dumping", "entries")
					defer dumped.Stop()
					return errors.Join(o.Dump(ctx, d, func(e *inspect.Entry) error {
						dumped.Add(1)
						return writeEntry(out, *format, e)
					}), out.Flush())
				})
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

func writeEntry(w io.Writer, format cli.Format, e *inspect.Entry) error {
	if format == cli.JSON {
		return json.NewEncoder(w).Encode(e)
	}
	detail := strings.TrimSpace(strings.Join([]string{e.Says, strings.Join(e.Servers, ", "), e.Error}, " "))
	if e.Type == inspect.TypePacked {
		fmt.Fprintf(w, "%-10d %-6s %-14s %-30s %-10s %-9d %-8s %s\n", e.Index, "-", e.Type, e.Time, "-", e.Bytes, "-", e.Segment)
	} else {
		fmt.Fprintf(w, "%-10d %-6d %-14s %-30s %-10d %-9d %-8s %s@%d\n", e.Index, e.Term, e.Type, e.Time, e.Commit, e.Bytes, e.CRC, e.Segment, e.Place)
	}
	if detail != "" {
		fmt.Fprintf(w, "    %s\n", detail)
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
		if b.If != "" {
			at += ", if the key is " + b.If
		}
		if b.Deletes {
			at += ", with tombstones"
		}
		if b.Hole {
			at += ", a hole"
		}
		if b.Joined {
			at += ", joined"
		}
		if b.Due != "" {
			at += ", due " + b.Due
		}
		if b.Priority != 0 {
			at += fmt.Sprintf(", priority %d", b.Priority)
		}
		origin := ""
		if b.Producer != "" {
			origin = fmt.Sprintf(" producer %s epoch %d sequence %d", b.Producer, b.Epoch, b.Sequence)
		}
		if b.Key != "" {
			origin += " request key " + b.Key
		}
		fmt.Fprintf(w, "    %s offset %s, %d records, %d bytes%s\n", b.Verdict, at, b.Count, b.Bytes, origin)
		for _, r := range b.Records {
			line, err := json.Marshal(r)
			if err != nil {
				return err
			}
			fmt.Fprintf(w, "        %s\n", line)
		}
	}
	for _, m := range e.Marks {
		fmt.Fprintf(w, "    %s\n", markText(m))
	}
	for _, c := range e.Calls {
		fmt.Fprintf(w, "    %s call: %s\n", c.Verdict, c.Says)
	}
	return nil
}

func markText(d inspect.Mark) string {
	text := fmt.Sprintf("%s mark of %s %s: %s offset %d of topic %s", d.Verdict, d.Kind, d.Name, d.Action, d.Offset, d.Topic)
	if d.Attempt > 0 {
		text += fmt.Sprintf(", attempt %d", d.Attempt)
	}
	if d.Due != "" {
		text += ", due " + d.Due
	}
	if d.Lease != 0 {
		text += fmt.Sprintf(", lease %d", d.Lease)
	}
	if d.Seconds != 0 {
		text += fmt.Sprintf(" for %g s", d.Seconds)
	}
	if d.Expired {
		text += " expired"
	}
	if d.Reason != "" {
		text += fmt.Sprintf(", reason %q", d.Reason)
	}
	return text
}
