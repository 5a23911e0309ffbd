// Package inspect describes and verifies the data directory of a stopped node, without changing it. Its results
// are also the JSON of logd inspect.
package inspect

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/logd-io/logd/cmd/internal/backup"
	"github.com/logd-io/logd/cmd/internal/topicconfig"
	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/node/bootstrap"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/pkg/vfs/overlay"
)

// Node is a stopped node whose data directory is locked.
type Node struct {
	*offline.Node
	Dir string
}

// With opens the node in dir, runs the callback, and closes the node.
func With(dir string, use func(*Node) error) error {
	o, err := offline.Open(vfs.OS{}, dir, datadir.Subdir)
	if errors.Is(err, fs.ErrNotExist) {
		return notDataDirError(dir)
	}
	if err != nil {
		return err
	}
	return errors.Join(use(&Node{o, dir}), o.Close())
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

// A Meter is called before a pass over the log. The pass calls update for its entries, and stop at its end. An error
// from update ends the pass.
type Meter func() (update func(index, last uint64) error, stop func())

func (o *Node) verify(meter Meter) (*offline.Verdict, error) {
	update, stop := meter()
	defer stop()
	return o.Verify(update)
}

// Verification is the result of Check.
type Verification struct {
	Entries uint64    `json:"entries"`
	Records uint64    `json:"records"`
	Bytes   int64     `json:"payload_bytes"`
	Refused string    `json:"refused,omitempty"`
	Warning string    `json:"warning,omitempty"`
	Damage  []Finding `json:"damage"`

	Packs     int            `json:"pack_files,omitempty"` // with the indexes and key files of their runs
	PackBytes int64          `json:"pack_bytes,omitempty"`
	Lost      []offline.Loss `json:"lost,omitempty"`
	// UncheckedBytes is the size of the evicted packs, unless the node was given its bucket.
	UncheckedBytes int64 `json:"unchecked_bytes,omitempty"`
}

// Check reads every byte of the data directory. Corruption is a finding, not an error.
func (o *Node) Check(meter Meter) (Verification, error) {
	v, err := o.verify(meter)
	if err != nil {
		return Verification{}, err
	}
	v.Findings = append(v.Findings, verifyAgentFiles(o.Dir)...)
	out := Verification{Entries: v.Entries, Records: v.Records, Bytes: v.Bytes, Warning: v.RebuildRisk, Damage: findings(v)}
	out.Packs = v.Packs
	out.PackBytes = v.PackBytes
	out.Lost = v.Lost
	out.UncheckedBytes = v.UncheckedBytes
	if v.Next.Refused != nil {
		out.Refused = v.Next.Refused.Error()
	}
	return out, nil
}

// verifyAgentFiles checks the files of a data directory that do not belong to the replica.
func verifyAgentFiles(dir string) (found []commitlog.Finding) {
	// Open may write, and the overlay keeps that away from the data directory.
	_, err := bootstrap.Open(overlay.New(vfs.OS{}), dir)
	if corrupt, ok := errors.AsType[*bootstrap.CorruptError](err); ok {
		found = append(found, commitlog.Finding{Kind: offline.FindPromise, Path: corrupt.Path, What: corrupt.Reason})
	}
	keyring := filepath.Join(dir, "gossip.keyring")
	if err := membership.CheckKeyring(keyring); err != nil {
		found = append(found, commitlog.Finding{Kind: offline.FindKeyring, Path: keyring, What: err.Error()})
	}
	return found
}

// List describes the node. It reads only headers, checkpoints and the newest entries.
func (o *Node) List() (Listing, error) {
	next, err := o.NextStart()
	if err != nil {
		return Listing{}, err
	}
	d := o.listing(next)
	d.Damage = findings(&offline.Verdict{Findings: o.Findings(), Next: next})
	return d, nil
}

// Examine reads the node's whole log, and returns its listing. NextStart.Refused also names corrupt entries and
// missing data that would not stop a start.
func (o *Node) Examine(meter Meter) (Listing, error) {
	v, err := o.verify(meter)
	if err != nil {
		return Listing{}, err
	}
	d := o.listing(v.Next)
	d.Lost = v.Lost
	d.NeedsSalvage = o.NeedsSalvage(v)
	if f, ok := o.DamagedEntry(v); ok && d.NextStart.Refused == "" {
		d.NextStart.Refused = fmt.Sprintf("entry %d cannot be read (%s: %s)", f.Index, f.Path, f.What)
	}
	d.NextStart.Refused = cmp.Or(d.NextStart.Refused, v.RebuildRisk)
	return d, nil
}

// A Listing describes a stopped node. The other types are its parts.
type (
	Listing struct {
		DataDir      string          `json:"data_dir"`
		NodeID       string          `json:"node_id"`
		Cluster      string          `json:"cluster_id"`
		Unfinished   string          `json:"unfinished,omitempty"`
		Diverged     string          `json:"diverged,omitempty"`
		Term         uint64          `json:"term"`
		VotedFor     string          `json:"voted_for,omitempty"`
		VotedIn      uint64          `json:"voted_term,omitempty"`
		Start        Start           `json:"start"`
		NeedsSalvage bool            `json:"-"`           // only Examine sets it
		DurableEnd   *End            `json:"durable_end"` // null: absent or unreadable
		Scrub        *Scrub          `json:"scrub"`       // null: nothing is known
		NextStart    NextStart       `json:"next_start"`
		Segments     []Segment       `json:"segments"`
		Offsets      []OffsetFile    `json:"offset_files"`
		Checkpoints  []Checkpoint    `json:"checkpoints"`
		Damage       []Finding       `json:"damage"`
		Format       int             `json:"format,omitempty"` // absent: unknown
		Tables       []offline.Table `json:"tables,omitempty"`
		// Topics is absent in a data directory of format 1. In later formats, the record numbers in Start, Offsets and
		// Checkpoints are positions in the whole log, although their JSON keys say "offset".
		Topics      []Topic           `json:"topics,omitempty"`
		Consumers   []backup.Consumer `json:"consumers,omitempty"`
		TopicsError string            `json:"topics_error,omitempty"`
		Packs       *Packs            `json:"packs,omitempty"` // absent: nothing was ever packed
		Lost        []offline.Loss    `json:"-"`               // only Examine sets it
	}
	Topic struct {
		Name   string `json:"name"`
		ID     uint64 `json:"id"`
		Lowest uint64 `json:"lowest_offset"`
		Next   uint64 `json:"next_offset"`
		topicconfig.Properties
		Clean   record.Offset `json:"clean_offset,omitempty"`
		Horizon record.Offset `json:"horizon_offset,omitempty"`
	}
	Scrub struct {
		Passes   uint64    `json:"passes"` // finished passes
		Finished time.Time `json:"finished,omitzero"`
		Began    time.Time `json:"began,omitzero"` // start of the unfinished pass; absent: there was none
		Index    uint64    `json:"next_index,omitempty"`
		Bytes    uint64    `json:"read_bytes,omitempty"`
		Damaged  uint64    `json:"damaged_entries"`
	}
	Start struct {
		Index  uint64 `json:"index"`
		Term   uint64 `json:"term"`
		Offset uint64 `json:"offset"`
	}
	End struct {
		Index   uint64 `json:"index"`
		Term    uint64 `json:"term"`
		Segment string `json:"segment_id"`
		Place   int64  `json:"place"`
	}
	NextStart struct {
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
	Segment struct {
		File  string `json:"file"`
		ID    string `json:"id"`
		First uint64 `json:"first_index"`
		Last  uint64 `json:"last_index"`
		Bytes int64  `json:"bytes"`
		State string `json:"state"`
	}
	OffsetFile struct {
		File  string `json:"file"`
		First uint64 `json:"first_offset"`
		Bytes int64  `json:"bytes"`
	}
	Checkpoint struct {
		File     string   `json:"file"`
		Index    uint64   `json:"index"`
		Term     uint64   `json:"term"`
		Next     uint64   `json:"next_offset"`
		Servers  []string `json:"servers"`
		Bytes    int64    `json:"bytes"`
		Verified bool     `json:"verified"`
	}
	Finding struct {
		Kind        string `json:"kind"`
		File        string `json:"file"`
		Place       int64  `json:"place"`
		Index       uint64 `json:"index,omitempty"`
		What        string `json:"what"`
		Consequence string `json:"consequence"`
	}
)

func (o *Node) listing(next offline.NextStart) Listing {
	log := o.Store.Log
	d := Listing{
		DataDir: o.Dir, NodeID: o.NodeID, Cluster: o.Cluster,
		Term: o.Store.Term, VotedFor: o.Store.Vote, VotedIn: o.Store.VoteTerm,
		Start: Start{log.Start.Index, log.Start.Term, log.Start.Offset},
		NextStart: NextStart{
			First: next.First, Last: next.Last, LastTerm: next.LastTerm, CommitKnown: next.Commit,
			Lowest: uint64(next.Lowest), Next: uint64(next.Next),
			LowestPosition: next.Lowest, NextPosition: next.Next,
		},
		Segments: []Segment{}, Offsets: []OffsetFile{}, Checkpoints: []Checkpoint{}, Damage: []Finding{},
	}
	if n := o.Scrub; n != nil {
		d.Scrub = &Scrub{n.Passes, n.Finished, n.Began, n.Position, n.Bytes, n.Damaged}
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
		d.DurableEnd = &End{e.Index, e.Term, segmentID(e.Segment), e.Place}
	}
	for _, s := range log.Segments {
		last := s.Last
		if s.State == commitlog.SegmentActive && next.Refused == nil {
			last = next.Last
		}
		d.Segments = append(d.Segments, Segment{s.File, segmentID(s.ID), s.First, last, s.Bytes, string(s.State)})
	}
	for _, f := range log.Offsets {
		d.Offsets = append(d.Offsets, OffsetFile{f.File, f.First, f.Bytes})
	}
	for i := range o.Store.Checkpoints {
		c := &o.Store.Checkpoints[i]
		d.Checkpoints = append(d.Checkpoints, Checkpoint{c.File, c.Index, c.Term, uint64(c.Next), peerNames(raftstore.PeersOf(c.Config)), c.Bytes, c.Damage == ""})
	}
	state, err := o.State(next.Commit)
	d.Format = state.Format
	d.Tables = state.Tables
	d.Packs = o.packs(&state.Manifest)
	if state.Manifest.Packed > 0 {
		d.NextStart.LowestPosition = state.Lowest
	}
	o.CheckSizes(state.Manifest.Runs)
	for _, t := range state.Topics {
		d.Topics = append(d.Topics, Topic{t.Name, t.ID, uint64(t.Lowest), uint64(t.Next), topicconfig.New(t.Config), t.Keys.Clean, t.Keys.Horizon})
		d.Consumers = append(d.Consumers, backup.NewConsumers(t.Consumers)...)
		if t.ID == record.DefaultTopicID {
			d.NextStart.Lowest = uint64(t.Lowest)
			d.NextStart.Next = uint64(t.Next)
		}
	}
	if err != nil { // the rest of the listing is needed most when something is wrong
		d.TopicsError = err.Error()
	}
	return d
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

// findings converts the findings of v to their output form.
func findings(v *offline.Verdict) []Finding {
	out := []Finding{}
	for _, f := range v.Findings {
		out = append(out, Finding{string(f.Kind), f.Path, f.Place, f.Index, f.What, v.Consequence(f)})
	}
	return out
}
