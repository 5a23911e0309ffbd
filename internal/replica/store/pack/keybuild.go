package pack

import (
	"cmp"
	"slices"
	"sort"

	"github.com/cespare/xxhash/v2"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// sortRows is how many rows of a key file a task sorts in memory. Beyond that, it writes sorted files and merges them.
// No run names those files, so they become obsolete with the task's swap.
var sortRows = 1 << 19

// rowFilter removes the rows of records that rules no longer retain. It expects many rows of one topic in succession.
type rowFilter struct {
	rules  manifest.Rules
	output uint64 // the index at which the task's output is planned
	topic  uint64
	rule   manifest.Rule
}

// turnTo makes f.rule that of the row's topic.
func (f *rowFilter) turnTo(r *KeyRow) {
	if r.Topic != f.topic {
		f.topic = r.Topic
		f.rule = f.rules(r.Topic)
	}
}

// keeps reports whether a row belongs in the key file of a run that was planned at that index, and may pass from there
// to the output.
func (f *rowFilter) keeps(r *KeyRow, planned uint64) bool {
	f.turnTo(r)
	switch {
	case f.rule.Compacted.Has(r.Offset), f.rule.Aborted.Has(r.Topic, r.Offset), learnsNulls(&f.rule, r.Offset, planned, f.output):
		return false
	case r.Position >= f.rule.Floor:
		return true
	}
	return f.rule.IndexesPinsAt(planned) && f.rule.CountPinned(manifest.Range{From: r.Offset, To: r.Offset + 1}) > 0
}

// learnsNulls reports whether a task must read the record at an offset again, because it may be a null value that has
// become a tombstone. input and output are the indexes at which the two key files are planned.
func learnsNulls(rule *manifest.Rule, offset record.Offset, input, output uint64) bool {
	return rule.Nulls.Outdates(input, offset) && !rule.Nulls.Outdates(output, offset)
}

// isIndexed reports whether a key file may have rows of the topic.
func isIndexed(rule *manifest.Rule) bool { return rule.KeysSince > 0 || rule.PinsSince > 0 }

// keySource is a key file, with the Index.Planned of its run, which says what the file covers.
//
// A key file from format 3 has rows for only some of the pinned records. A task ignores those rows, and reads all
// pinned records from the packs instead. So none is missed, and none appears twice.
type keySource struct {
	file    manifest.File
	planned uint64
}

func keysOf(run *manifest.Run) keySource { return keySource{run.Keys, run.Index.Planned} }

// collectKeys finds the rows for the key file of a task's output. It returns the inputs' key files that are intact on
// this node. For each retained record that those files lack, it reads the packs and calls take. So any task on a run
// also rebuilds a lost key file.
func (s *Store) collectKeys(t *Task, inputs manifest.Runs, output *manifest.Run, take func(*KeyRow)) (files []keySource, _ error) {
	if len(inputs) == 0 { // a flush
		return nil, s.deriveKeys(t, output, 0, output.Index.Planned, take)
	}
	for i := range inputs {
		run := &inputs[i]
		covered := inputs[i].Index.Planned
		if s.Has(run.Keys) {
			files = append(files, keysOf(run))
		} else if run.Keys.IsKeys {
			// The key file is lost or corrupt, so all its rows must come from the packs.
			covered = 0
		}
		if err := s.deriveKeys(t, run, covered, output.Index.Planned, take); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// deriveKeys reads a run's packs, and calls take for each row that a key file planned at the entry upTo must have, and
// one planned at the entry after lacks. For example, if a topic got keys at entry 50, then after = 40 and upTo = 60
// yield all its rows. With after = 0, it yields the rows of all topics.
func (s *Store) deriveKeys(t *Task, run *manifest.Run, after, upTo uint64, take func(*KeyRow)) error {
	isSkipped := func(k *Chunk) bool {
		rule := t.Rules(k.Topic)
		isRenewed := learnsNulls(&rule, k.First, after, upTo)
		addsReadable := rule.HasKeysAt(upTo) && (!rule.HasKeysAt(after) || isRenewed) && k.End > rule.Floor
		addsPinned := rule.IndexesPinsAt(upTo) && (!rule.IndexesPinsAt(after) || isRenewed) && k.pinned(&rule) > 0
		return !addsReadable && !addsPinned
	}
	var buf buffers
	var r KeyRow
	retained := rowFilter{rules: t.Rules, output: upTo}
	for k, err := range s.walk(run, bound{}, isSkipped) {
		if err != nil {
			return err
		}
		if isSkipped(k) {
			continue
		}
		batches, err := s.readChunk(&buf, run, k)
		if err != nil {
			return err
		}
		if err := t.Pace(); err != nil {
			return err
		}
		rule := t.Rules(k.Topic)
		for i := range batches {
			// The pack may still have an erased record. If the erasure takes its key too, the key file must not get the
			// hash.
			rule.Visibility(k.Topic).Show(&batches[i].Batch)
			for r = range KeyRows(k.Topic, &batches[i].Batch) {
				isInFile := rule.HasKeysAt(after) && retained.keeps(&r, after)
				if !isInFile && retained.keeps(&r, upTo) {
					take(&r)
				}
			}
		}
	}
	return nil
}

// scanKeys calls take for each retained row of a key file, and reports whether all its rows are retained. It returns
// ErrMismatch if a lookup would miss a row, because the rows are out of order or the Bloom filter lacks one. output is
// as in rowFilter.
func (s *Store) scanKeys(t *Task, from keySource, output uint64, take func(*KeyRow)) (isWhole bool, _ error) {
	reader := new(KeyReader).Open(s, &from.file)
	retained := rowFilter{rules: t.Rules, output: output}
	isWhole = true
	last := KeyRow{KeyID: KeyID{IsTombstone: true}}
	for r := reader.first(); r != nil; r = reader.Next() {
		// A sum of hashes shows neither a wrong order nor a wrong filter, but either would hide rows from lookups.
		if last.compare(r) >= 0 || !reader.table(reader.section).filter.mayHave(&r.KeyID) {
			return false, ErrMismatch
		}
		last = *r
		if retained.keeps(r, from.planned) {
			take(r)
		} else {
			isWhole = false
		}
		if reader.at == blockRows {
			if err := t.Pace(); err != nil {
				return false, err
			}
		}
	}
	return isWhole, reader.Err
}

// addKeys gives the finished run its key file.
func (w *writer) addKeys(inputs manifest.Runs) {
	var rows []KeyRow
	var sorted []keySource
	spill := func() {
		slices.SortFunc(rows, func(a, b KeyRow) int { return a.compare(&b) })
		out := keyWriter{writer: w}
		for i := range rows {
			out.addRow(&rows[i])
		}
		sorted = append(sorted, keySource{out.close(), w.run.Index.Planned})
		rows = rows[:0]
	}
	files, err := w.s.collectKeys(w.Task, inputs, &w.run, func(r *KeyRow) {
		rows = append(rows, *r)
		if len(rows) == sortRows {
			spill()
		}
	})
	w.err = cmp.Or(w.err, err)
	if len(rows) > 0 {
		spill()
	}
	files = append(files, sorted...)
	if len(files) == 1 && w.err == nil {
		isWhole := sorted != nil
		if !isWhole {
			isWhole, w.err = w.s.scanKeys(w.Task, files[0], w.run.Index.Planned, func(*KeyRow) {})
		}
		if isWhole { // so the rewrites of a busy topic do not copy its neighbours' keys
			w.run.Keys = files[0].file
			return
		}
	}
	w.run.Keys = w.mergeKeys(files)
}

// mergeKeys writes the retained rows of key files to a new one.
func (w *writer) mergeKeys(files []keySource) manifest.File {
	type input struct {
		*KeyReader
		planned uint64
	}
	var readers []input // sorted by their current rows
	current := func(r input) *KeyRow { return &r.rows[r.at-1] }
	insert := func(r input, next *KeyRow) {
		w.err = cmp.Or(w.err, r.Err)
		if next != nil {
			readers = slices.Insert(readers, sort.Search(len(readers), func(i int) bool { return current(readers[i]).compare(next) < 0 }), r)
		}
	}
	for i := range files {
		r := input{new(KeyReader).Open(w.s, &files[i].file), files[i].planned}
		insert(r, r.first())
	}
	out := keyWriter{writer: w}
	retained := rowFilter{rules: w.Rules, output: w.run.Index.Planned}
	for len(readers) > 0 && w.err == nil {
		r := readers[len(readers)-1]
		readers = readers[:len(readers)-1]
		if retained.keeps(current(r), r.planned) {
			out.addRow(current(r))
		}
		insert(r, r.Next())
	}
	return out.close()
}

// verifyKeys is Verify for the key file of a run whose packs are verified.
func (s *Store) verifyKeys(t *Task, inputs manifest.Runs, output *manifest.Run) error {
	var sum uint64
	var scratch []byte
	planned := output.Index.Planned
	current := rowFilter{rules: t.Rules}
	add := func(r *KeyRow) {
		current.turnTo(r)
		compared := *r
		// An outdated key file may list a null value as either kind, depending on when the leader has asked for the rule.
		// Nothing trusts that kind, so comparing it would only refuse a correct output.
		compared.IsTombstone = r.IsTombstone && !current.rule.Nulls.Outdates(planned, r.Offset)
		scratch = appendKeyRow(scratch[:0], &compared, new(KeyRow))
		sum += xxhash.Sum64(scratch)
	}
	files, err := s.collectKeys(t, inputs, output, add)
	for i := 0; i < len(files) && err == nil; i++ {
		_, err = s.scanKeys(t, files[i], planned, add)
	}
	// The output's rows must bring the sum back to zero.
	sum = -sum
	if err == nil {
		_, err = s.scanKeys(t, keysOf(output), planned, add)
	}
	if err == nil && sum != 0 {
		return ErrMismatch
	}
	return err
}
