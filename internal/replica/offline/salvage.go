package offline

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"sync"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/pkg/commitlog"
)

// storedRun is what a node has of a run.
type storedRun struct {
	manifest.Run
	isUnnamed    bool // the node stopped between installing a checkpoint and receiving the swaps for these positions
	isLogCorrupt bool // the log should have some of its records, but cannot be read
	needsRepack  bool // a Salvage replaces it, even if it is not corrupt

	isExamined bool // the fields below are set
	faults     []fault
	evicted    int64         // the bytes of the packs that only the bucket has
	readable   manifest.Runs // the run itself or, if it is corrupt, what is left of it
	unreadable []pack.Span   // the topic 0 stands for any
	risk       string        // why readable may have records whose tombstones have expired
}

// fault is a missing or corrupt file.
type fault struct {
	file manifest.File
	err  error
}

func (s *storedRun) isCorrupt() bool { return s.isUnnamed || s.faults != nil }

// examine checks the hashes of a run. If it is corrupt, examine gathers the intact chunks of its positions from all packs.
// Those include the inputs of a merge whose output the node has yet to fetch (S1).
func (r *records) examine(run *storedRun) (err error) {
	if run.isExamined {
		return nil
	}
	packs := r.o.Packs
	run.isExamined = true
	if !run.isUnnamed {
		run.readable = manifest.Runs{run.Run}
	}
	for f := range run.readable.Files {
		if f.IsKeys { // any leader builds it again
			continue
		}
		err := packs.Check(f)
		if errors.Is(err, pack.ErrMissing) {
			err = r.o.checkObject(f)
			if err == nil && !f.IsIndex {
				run.evicted += f.Size
			}
		}
		switch {
		case errors.Is(err, pack.ErrMissing), errors.As(err, new(*commitlog.CorruptError)):
			run.faults = append(run.faults, fault{f, err})
		case err != nil: // such as a missing permission, which must not count as a loss
			return err
		}
	}
	if !run.isCorrupt() {
		return nil
	}
	return r.salvage(run)
}

func (r *records) salvage(run *storedRun) (err error) {
	packs := r.o.Packs
	var found, spares []pack.Found
	found, run.unreadable, err = packs.Survey(&run.Run)
	if pack.Outage(err) != nil {
		return err
	}
	if err != nil { // the index is unreadable, but its packs may be intact
		found, err = r.o.carve(found, run.Packs)
		if err != nil {
			return err
		}
		if run.isUnnamed || slices.ContainsFunc(run.faults, func(f fault) bool { return !f.file.IsIndex }) {
			run.unreadable = []pack.Span{{Position: run.From, End: run.To}}
		}
	}
	if run.unreadable != nil {
		inputs, err := r.evictedInputs(run)
		if err != nil {
			return err
		}
		spares, err = r.o.carve(slices.Clip(r.spares()), inputs)
		if err != nil {
			return err
		}
	}
	for _, k := range spares {
		if k.Position < run.To && k.End > run.From {
			found = append(found, k)
			if t, _ := r.m.TopicByID(k.Topic); k.First < t.Keys.Horizon {
				run.risk = fmt.Sprintf("older packs stand in for missing or corrupt ones, so a key of topic %q may have an older value, or come back after its deletion", t.Name)
			}
		}
	}
	run.readable, err = packs.Assemble(found) // the overlay keeps that index in memory
	return err
}

// carve appends the intact chunks of packs.
func (o *Node) carve(found []pack.Found, packs []manifest.File) ([]pack.Found, error) {
	for _, f := range packs {
		chunks, err := o.Packs.Carve(f)
		if err != nil {
			return nil, err
		}
		found = append(found, chunks...)
	}
	return found, nil
}

func (o *Node) spareChunks(runs manifest.Runs) func() []pack.Found {
	return sync.OnceValue(func() (found []pack.Found) {
		for _, f := range o.UnusedFiles(runs) {
			if !f.IsIndex && !f.IsKeys {
				chunks, _ := o.Packs.Carve(f) // only a corrupt copy leads to the bucket
				found = append(found, chunks...)
			}
		}
		return found
	})
}

// UnusedFiles returns the packs and indexes that none of the runs names.
func (o *Node) UnusedFiles(runs manifest.Runs) []manifest.File {
	named := map[string]bool{}
	for f := range runs.Files {
		named[pack.Name(f)] = true
	}
	return slices.DeleteFunc(slices.Clone(o.packFiles), func(f manifest.File) bool { return named[pack.Name(f)] })
}

// reportFaults adds findings for the corrupt files of a run. Missing ones count only if they are needed, since a node
// often stops before it has fetched a file.
func (r *records) reportFaults(run *storedRun, isNeeded bool) {
	for _, f := range run.faults {
		if corrupt, ok := errors.AsType[*commitlog.CorruptError](f.err); ok {
			r.o.reportPack(&run.Run, f.file, corrupt.Reason)
		} else if isNeeded && bucket.IsBad(f.err) {
			r.o.reportPack(&run.Run, f.file, f.err.Error())
		} else if isNeeded {
			r.o.reportPack(&run.Run, f.file, "the file is missing")
		}
	}
}

// checkKeyFile adds a finding if a run's key file is corrupt. The node may have yet to fetch a missing one.
func (o *Node) checkKeyFile(run *manifest.Run) error {
	if !run.Keys.IsKeys {
		return nil
	}
	err := o.Packs.Check(run.Keys)
	if corrupt, ok := errors.AsType[*commitlog.CorruptError](err); ok {
		o.reportPack(run, run.Keys, corrupt.Reason)
	} else if !errors.Is(err, pack.ErrMissing) {
		return err
	}
	return nil
}

func (o *Node) reportPack(run *manifest.Run, f manifest.File, what string) {
	kind := FindPack
	if f.IsKeys {
		kind = FindKeyFile
	}
	o.report(kind, path.Join(o.dir, pack.Dir, pack.Name(f)), 0, fmt.Sprintf("%s; its run has the positions [%d, %d)", what, run.From, run.To))
}

// CheckSizes adds findings for the files that have a wrong size, and for missing ones whose records have left the log.
func (o *Node) CheckSizes(runs manifest.Runs) {
	for i := range runs {
		for _, f := range o.Packs.Missing(runs[i : i+1]) {
			if o.Packs.IsCorrupt(f) {
				o.reportPack(&runs[i], f, "the file is corrupt")
			} else if runs[i].From < o.logStart() && !f.IsKeys {
				o.reportPack(&runs[i], f, "the file is missing")
			}
		}
	}
}
