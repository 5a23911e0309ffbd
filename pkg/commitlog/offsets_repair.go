package commitlog

import (
	"cmp"
	"slices"

	"github.com/logd-io/logd/pkg/vfs"
)

// OffsetDamage is a sealed file of the offset index that is partly unreadable: some of the offsets in [First,
// Next) are not found. The entries are not affected. First is the log's start if the file begins below that.
type OffsetDamage struct {
	First, Next uint64
	Path        string
	Reason      string
}

// corruption returns the files known to be corrupt, in offset order. The caller owns the slice.
func (x *offsetIndex) corruption() []OffsetDamage {
	x.mu.RLock()
	defer x.mu.RUnlock()
	list := slices.Clone(x.corrupted)
	for i := range list {
		list[i].First = max(list[i].First, x.start.Offset)
	}
	return list
}

// noteIfCorrupted notes f as corrupt if err, from a read of f, reports corruption. It returns err. The caller holds
// no lock.
func (x *offsetIndex) noteIfCorrupted(f *offsetFile, err error) error {
	if isCorrupt(err) {
		x.noteCorruption(f, err.Error())
	}
	return err
}

// noteCorruption adds f to the list of corrupt files and notifies the operator. It does nothing if f is listed already,
// lies entirely below the start, or has left the index. The caller holds no lock.
func (x *offsetIndex) noteCorruption(f *offsetFile, reason string) {
	d := OffsetDamage{First: f.first, Next: f.next, Path: f.path, Reason: reason}
	x.mu.Lock()
	known := slices.ContainsFunc(x.corrupted, func(o OffsetDamage) bool { return o.First == f.first })
	if known || f.next <= x.start.Offset || !slices.Contains(x.sealed, f) {
		x.mu.Unlock()
		return
	}
	list := append(slices.Clone(x.corrupted), d)
	slices.SortFunc(list, func(a, b OffsetDamage) int { return cmp.Compare(a.First, b.First) })
	x.setCorrupted(list)
	d.First = max(d.First, x.start.Offset)
	x.mu.Unlock()
	x.logger.Error("offset file is corrupt", "file", d.Path, "first", d.First, "next", d.Next, "reason", d.Reason)
	if x.onCorruption != nil {
		x.onCorruption(d)
	}
}

// setCorrupted replaces the list of corrupt files; mu is held.
func (x *offsetIndex) setCorrupted(list []OffsetDamage) {
	x.corrupted = list
	x.metrics.corruptedOffsets.Set(float64(len(list)))
}

// forgetCorruption takes the files that begin in [from, to) off the list of corrupt
// ones; mu is held.
func (x *offsetIndex) forgetCorruption(from, to uint64) {
	x.setCorrupted(slices.DeleteFunc(slices.Clone(x.corrupted), func(d OffsetDamage) bool { return from <= d.First && d.First < to }))
}

// repair durably rewrites the sealed file that contains the given offset, from the batches that were published for
// that file. If they do not match the file exactly, it returns an *OffsetGapError and changes nothing. Reads continue
// meanwhile.
func (x *offsetIndex) repair(first uint64, batches []Applied) error {
	x.publishing.Lock()
	defer x.publishing.Unlock()
	if err := x.check(); err != nil {
		return err
	}
	i := slices.IndexFunc(x.sealed, func(f *offsetFile) bool { return f.first <= first && first < f.next })
	if i < 0 {
		return nil // retention removed it meanwhile, or a rewind unsealed it
	}
	old := x.sealed[i]
	records, err := x.rederive(i, batches)
	if err != nil {
		return err
	}
	b := old.header(x.start.floor)
	for j := range records {
		b = old.format.append(b, &records[j])
	}
	// Readers may have the old file mapped, so it is replaced and not overwritten.
	if err := vfs.WriteFileAtomic(x.disk.fs, old.path, b); err != nil {
		return x.disk.failUnlessFull("write", old.path, err)
	}
	file, err := x.disk.fs.OpenReadWrite(old.path)
	if err != nil {
		return x.disk.fail("open", old.path, err)
	}
	f := &offsetFile{name: old.name, path: old.path, first: old.first, format: old.format, handle: newHandle(file),
		count: old.count, next: old.next, newest: records[len(records)-1].newest, isNameDurable: true}
	if err := f.mapInto(x.disk.fs); err != nil {
		f.handle.drop()
		return x.disk.fail("map", f.path, err)
	}
	x.mu.Lock()
	x.sealed = slices.Clone(x.sealed)
	x.sealed[i] = f
	x.forgetCorruption(f.first, f.next)
	x.mu.Unlock()
	old.handle.drop()
	x.logger.Info("offset file repaired", "file", f.path)
	return nil
}

// rederive computes the records of x.sealed[i] again from that file's batches. The caller holds x.publishing.
func (x *offsetIndex) rederive(i int, batches []Applied) ([]batch, error) {
	old := x.sealed[i]
	for len(batches) > 0 && batches[0].FirstOffset+uint64(batches[0].Count) <= x.start.Offset {
		batches = batches[1:]
	}
	v := view{sealed: x.sealed[:i], start: x.start.Offset, next: old.first}
	defer v.release()
	if len(batches) > 0 && batches[0].FirstOffset <= x.start.Offset {
		// The entries below the start are gone. Fillers take the slots and offsets of their
		// batches, so that the file keeps its name and size.
		end := batches[0].FirstOffset
		for left := old.count - len(batches); left > 0 && v.next+uint64(left) <= end; left-- {
			count := uint32((end - v.next) / uint64(left))
			b := batch{Applied: Applied{FirstOffset: v.next, Count: count, Index: x.start.Index}, slot: len(v.recent)}
			v.recent = append(v.recent, b)
			v.next = b.next()
		}
	}
	for j := range batches {
		if err := x.derive(&v, &batches[j]); err != nil {
			return nil, err
		}
		if b := &v.recent[len(v.recent)-1]; b.format() != old.format {
			return nil, &OffsetGapError{Want: old.next, Got: b.FirstOffset}
		}
	}
	if v.next != old.next || len(v.recent) != old.count {
		return nil, &OffsetGapError{Want: old.next, Got: v.next}
	}
	return v.recent, nil
}
