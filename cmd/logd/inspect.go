package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/raftstore"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/datadir"
	"github.com/logd-io/logd/pkg/replica/offline"
	"github.com/logd-io/logd/pkg/vfs"
)

// openOffline opens the directory of a stopped node.
func openOffline(args []string) (*offline.Node, error) {
	if len(args) != 1 {
		return nil, cli.Usagef("give exactly one data directory: data_dir in the node's configuration")
	}
	o, err := offline.Open(vfs.OS{}, args[0], datadir.Subdir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, notDataDirError(args[0])
	}
	return o, err
}

// notDataDirError returns an error saying that dir is not a data directory. If dir/data or the parent of dir is one,
// the error suggests it.
func notDataDirError(dir string) error {
	err := fmt.Errorf("%s is not the data directory of a node: it contains no %s", dir, datadir.Subdir)
	for _, candidate := range []string{filepath.Join(dir, "data"), filepath.Dir(filepath.Clean(dir))} {
		if _, statErr := os.Stat(filepath.Join(candidate, datadir.Subdir)); statErr == nil {
			return fmt.Errorf("%w. Did you mean %s?", err, candidate)
		}
	}
	return err
}

// The types for -format json.
type (
	inspection struct {
		DataDir     string                `json:"data_dir"`
		NodeID      string                `json:"node_id"`
		Cluster     string                `json:"cluster_id"`
		Unfinished  string                `json:"unfinished,omitempty"`
		Diverged    string                `json:"diverged,omitempty"`
		Term        uint64                `json:"term"`
		VotedFor    string                `json:"voted_for,omitempty"`
		VotedIn     uint64                `json:"voted_term,omitempty"`
		Start       inspectedStart        `json:"start"`
		DurableEnd  *inspectedEnd         `json:"durable_end"` // null: absent or unreadable
		Scrub       *inspectedScrub       `json:"scrub"`       // null: nothing is known
		NextStart   inspectedNext         `json:"next_start"`
		Segments    []inspectedSegment    `json:"segments"`
		Offsets     []inspectedOffsets    `json:"offset_files"`
		Checkpoints []inspectedCheckpoint `json:"checkpoints"`
		Damage      []inspectedDamage     `json:"damage"`
		// Topics is absent until the cluster enables topics. From then on, the record numbers in Start, Offsets and
		// Checkpoints are positions in the whole log, although their JSON keys say "offset".
		Topics      []inspectedTopic `json:"topics,omitempty"`
		Consumers   []savedConsumer  `json:"consumers,omitempty"`
		TopicsError string           `json:"topics_error,omitempty"`
	}
	inspectedTopic struct {
		Name   string  `json:"name"`
		ID     uint64  `json:"id"`
		Lowest uint64  `json:"lowest_offset"`
		Next   uint64  `json:"next_offset"`
		Retain float64 `json:"retain_seconds"`
	}
	inspectedScrub struct {
		Passes   uint64    `json:"passes"` // finished passes
		Finished time.Time `json:"finished,omitzero"`
		Began    time.Time `json:"began,omitzero"` // start of the unfinished pass; absent: there was none
		Index    uint64    `json:"next_index,omitempty"`
		Bytes    uint64    `json:"read_bytes,omitempty"`
		Damaged  uint64    `json:"damaged_entries"`
	}
	inspectedStart struct {
		Index  uint64 `json:"index"`
		Term   uint64 `json:"term"`
		Offset uint64 `json:"offset"`
	}
	inspectedEnd struct {
		Index   uint64 `json:"index"`
		Term    uint64 `json:"term"`
		Segment string `json:"segment_id"`
		Place   int64  `json:"place"`
	}
	inspectedNext struct {
		Refused        string          `json:"refused,omitempty"`
		First          uint64          `json:"first_index"`
		Last           uint64          `json:"last_index"`
		LastTerm       uint64          `json:"last_term"`
		CommitKnown    uint64          `json:"commit_known_index"`
		Lowest         uint64          `json:"lowest_offset"`
		Next           uint64          `json:"next_offset"` // Lowest and Next are of the topic "default"
		LowestPosition record.Position `json:"lowest_position"`
		NextPosition   record.Position `json:"position"`
	}
	inspectedSegment struct {
		File  string `json:"file"`
		ID    string `json:"id"`
		First uint64 `json:"first_index"`
		Last  uint64 `json:"last_index"`
		Bytes int64  `json:"bytes"`
		State string `json:"state"`
	}
	inspectedOffsets struct {
		File  string `json:"file"`
		First uint64 `json:"first_offset"`
		Bytes int64  `json:"bytes"`
	}
	inspectedCheckpoint struct {
		File     string   `json:"file"`
		Index    uint64   `json:"index"`
		Term     uint64   `json:"term"`
		Next     uint64   `json:"next_offset"`
		Servers  []string `json:"servers"`
		Bytes    int64    `json:"bytes"`
		Verified bool     `json:"verified"`
	}
	inspectedDamage struct {
		Kind        string `json:"kind"`
		File        string `json:"file"`
		Place       int64  `json:"place"`
		Index       uint64 `json:"index,omitempty"`
		What        string `json:"what"`
		Consequence string `json:"consequence"`
	}
)

// newInspection returns everything that inspect list shows.
func newInspection(dir string, o *offline.Node, next offline.NextStart) inspection {
	log := o.Store.Log
	d := inspection{
		DataDir: dir, NodeID: o.NodeID, Cluster: o.Cluster,
		Term: o.Store.Term, VotedFor: o.Store.Vote, VotedIn: o.Store.VoteTerm,
		Start: inspectedStart{log.Start.Index, log.Start.Term, log.Start.Offset},
		NextStart: inspectedNext{
			First: next.First, Last: next.Last, LastTerm: next.LastTerm, CommitKnown: next.Commit,
			Lowest: uint64(next.Lowest), Next: uint64(next.Next),
			LowestPosition: next.Lowest, NextPosition: next.Next,
		},
		Segments: []inspectedSegment{}, Offsets: []inspectedOffsets{}, Checkpoints: []inspectedCheckpoint{}, Damage: []inspectedDamage{},
	}
	if n := o.Scrub; n != nil {
		d.Scrub = &inspectedScrub{n.Passes, n.Finished, n.Began, n.Position, n.Bytes, n.Damaged}
	}
	if o.Task != nil {
		d.Unfinished = o.Task.Kind
	}
	if o.Diverged != nil {
		d.Diverged = o.Diverged.Error()
	}
	if next.Refused != nil {
		d.NextStart.Refused = next.Refused.Error()
	}
	if e := log.End; e != nil {
		d.DurableEnd = &inspectedEnd{e.Index, e.Term, segmentID(e.Segment), e.Place}
	}
	for _, s := range log.Segments {
		last := s.Last
		if s.State == commitlog.SegmentActive && next.Refused == nil {
			last = next.Last
		}
		d.Segments = append(d.Segments, inspectedSegment{s.File, segmentID(s.ID), s.First, last, s.Bytes, string(s.State)})
	}
	for _, f := range log.Offsets {
		d.Offsets = append(d.Offsets, inspectedOffsets{f.File, f.First, f.Bytes})
	}
	for i := range o.Store.Checkpoints {
		c := &o.Store.Checkpoints[i]
		d.Checkpoints = append(d.Checkpoints, inspectedCheckpoint{c.File, c.Index, c.Term, uint64(c.Next), checkpointServers(c), c.Bytes, c.Damage == ""})
	}
	topics, err := o.Topics(next.Commit)
	for _, t := range topics {
		d.Topics = append(d.Topics, inspectedTopic{t.Name, t.ID, uint64(t.Lowest), uint64(t.Next), t.Config.RetainAge.Seconds()})
		d.Consumers = append(d.Consumers, savedConsumers(t.Consumers)...)
		if t.ID == record.DefaultTopicID {
			d.NextStart.Lowest, d.NextStart.Next = uint64(t.Lowest), uint64(t.Next)
		}
	}
	if err != nil { // the rest of the listing is needed most when something is wrong
		d.TopicsError = err.Error()
	}
	return d
}

// positionWord returns the word for the number of a record in the whole log. Without topics that
// is its offset.
func positionWord(hasTopics bool) string {
	if hasTopics {
		return "Position"
	}
	return "Offset"
}

// nextColumn returns the heading of the table column that shows the next position of the whole log.
func nextColumn(hasTopics bool) string { return "NEXT " + strings.ToUpper(positionWord(hasTopics)) }

func checkpointServers(c *raftstore.CheckpointInfo) []string {
	return peerNames(raftstore.PeersOf(c.Config))
}

func peerNames(peers []raftstore.Peer) []string {
	names := []string{}
	for _, p := range peers {
		if !p.Voter {
			p.ID += " (non-voter)"
		}
		names = append(names, p.ID)
	}
	return names
}

func segmentID(id uint64) string { return fmt.Sprintf("%016x", id) }

// listDamage converts the findings of v to their output form.
func listDamage(v *offline.Verdict) []inspectedDamage {
	out := []inspectedDamage{}
	for _, f := range v.Findings {
		out = append(out, inspectedDamage{string(f.Kind), f.Path, f.Place, f.Index, f.What, v.Consequence(f)})
	}
	return out
}

// writeDamages prints the damage for people.
func writeDamages(env cli.Env, list []inspectedDamage) {
	for _, d := range list {
		at := ""
		if d.Index > 0 {
			at = fmt.Sprintf(" (entry %d)", d.Index)
		}
		fmt.Fprintf(env.Stdout, "%s: %s at byte %d%s: %s\n    %s\n", d.File, d.Kind, d.Place, at, d.What, d.Consequence)
	}
}

func formatUnixNano(ns int64) string {
	if ns == 0 {
		return ""
	}
	return time.Unix(0, ns).UTC().Format(time.RFC3339Nano)
}
