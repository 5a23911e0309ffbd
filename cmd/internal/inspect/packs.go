package inspect

import (
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// Packs describes the packed records of a Listing. A Run has the files of one range of positions.
type (
	Packs struct {
		Position  record.Position `json:"packed_position"` // the retained records below it are in the runs
		Runs      []Run           `json:"runs"`
		Unused    []PackFile      `json:"unused_files,omitempty"` // replaced, or not part of a run yet
		EvictedTo string          `json:"evicted_to,omitempty"`   // the bucket's URL
	}
	Run struct {
		First record.Position `json:"first_position"`
		Next  record.Position `json:"next_position"`
		Files []PackFile      `json:"files"` // its index first
	}
	PackFile struct {
		File  string `json:"file"`
		Bytes int64  `json:"bytes"`
		State string `json:"state"` // "present", "evicted", "missing", "corrupt" or "unused"
	}
)

func (o *Node) packs(m *manifest.Manifest) *Packs {
	p := &Packs{Position: m.Packed, Runs: []Run{}, EvictedTo: o.EvictedTo}
	for i := range m.Runs {
		run := Run{First: m.Runs[i].From, Next: m.Runs[i].To}
		for f := range m.Runs[i : i+1].Files {
			state := "present"
			if o.Packs.IsCorrupt(f) {
				state = "corrupt"
			} else if o.Packs.IsEvicted(f) {
				state = "evicted"
			} else if !o.Packs.Has(f) {
				state = "missing"
			}
			run.Files = append(run.Files, PackFile{pack.Name(f), f.Size, state})
		}
		p.Runs = append(p.Runs, run)
	}
	for _, f := range o.UnusedFiles(m.Runs) {
		p.Unused = append(p.Unused, PackFile{pack.Name(f), f.Size, "unused"})
	}
	if m.Packed == 0 && p.Unused == nil {
		return nil
	}
	return p
}
