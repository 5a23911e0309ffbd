package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/pkg/replica/offline"
)

func inspectListCommand() cli.Command {
	return cli.Command{
		Name:     "inspect list",
		Synopsis: "Show the contents of a stopped node's directory",
		Args:     "<data dir>",
		Long: `Shows the node's id, its term and vote, where its log begins and ends, how far its own search
for damage (the scrub) got, and its segments, offset files, checkpoints, topics, cursors and
queues. The node must be stopped. The command changes nothing.

It reads only headers, checkpoints and the newest entries; 'logd inspect verify' reads every
byte. If it finds damage, it exits with 1.`,
		Examples: `inspect list /var/lib/logd/data
inspect list -format json /var/lib/logd/data >n1.json`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			format := cli.FormatFlag(fs)
			return func(_ context.Context, args []string) error {
				o, err := openOffline(args)
				if err != nil {
					return err
				}
				return errors.Join(inspectList(env, o, args[0], *format), o.Close())
			}
		},
	}
}

func inspectList(env cli.Env, o *offline.Node, dir string, format cli.Format) error {
	next, err := o.NextStart()
	if err != nil {
		return err
	}
	d := newInspection(dir, o, next)
	d.Damage = listDamage(&offline.Verdict{Findings: o.Findings(), Next: next})
	if format == cli.JSON {
		err = cli.WriteJSON(env.Stdout, d)
	} else {
		err = writeListing(env, &d)
	}
	switch {
	case err != nil:
		return err
	case len(d.Damage) > 0 || d.NextStart.Refused != "":
		return cli.ErrReported
	}
	return nil
}

// scrubFacts returns the progress of the scrub, the node's background search for damage, when the node stopped.
func scrubFacts(n *inspectedScrub) []cli.Fact {
	at := func(t time.Time) string { return t.UTC().Format(time.RFC3339) }
	passes, pass, damaged := "-", "-", "-"
	if n != nil {
		passes, damaged = fmt.Sprint(n.Passes), fmt.Sprintf("%d entries", n.Damaged)
		if n.Passes > 0 {
			passes += ", the newest finished " + at(n.Finished)
		}
		if !n.Began.IsZero() {
			pass = fmt.Sprintf("began %s, was at entry %d, %d bytes read", at(n.Began), n.Index, n.Bytes)
		}
	}
	return []cli.Fact{{Name: "Scrubs", Value: passes}, {Name: "Scrub Begun", Value: pass}, {Name: "Known Damaged", Value: damaged}}
}

func writeListing(env cli.Env, d *inspection) error {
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
	if d.Topics != nil {
		topics := cli.NewRows("TOPIC", "ID", "LOWEST", "NEXT", "RETAIN")
		for _, t := range d.Topics {
			topics.Add(t.Name, t.ID, t.Lowest, t.Next, ageText(t.Retain))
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
		fmt.Fprintln(env.Stdout, "\nDamage:")
		writeDamages(env, d.Damage)
	}
	return nil
}
