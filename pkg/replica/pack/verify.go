package pack

import (
	"encoding/binary"
	"errors"
	"iter"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/manifest"
	"github.com/logd-io/logd/pkg/replica/row"
)

// ErrMismatch reports that a task's output does not have exactly the retained records of this node's inputs.
var ErrMismatch = errors.New("the new packs differ from this node's records")

// Verify compares the output of a task with this node's own inputs: runs, and batches of the log (S2). It removes from both
// sides what t.Rules no longer retain. Each side is a sum of hashes, so nothing needs sorting.
func (s *Store) Verify(t *Task, inputs manifest.Runs, batches iter.Seq2[*Batch, error], output manifest.Runs) error {
	v := verifier{Task: t, s: s, retained: filter{rules: t.Rules}, sides: make(map[manifest.File]int)}
	for f := range slices.Concat(inputs, output).Files {
		v.sides[f]++
	}
	if len(output) > 0 {
		f, err := s.footer(&output[0])
		if err != nil {
			return err
		}
		v.times = f.times
	}
	for b, err := range batches {
		if err != nil {
			return err
		}
		if err := t.Pace(); err != nil {
			return err
		}
		v.retained.each(b, v.addBatch)
	}
	if err := v.addRuns(inputs, len(output) > 0); err != nil {
		return err
	}
	// The output's hashes must bring the sum back to zero.
	v.sum = -v.sum
	v.isOutput = true
	if err := v.addRuns(output, false); err != nil {
		return err
	}
	if v.sum != 0 || v.isWrong {
		return ErrMismatch
	}
	if len(output) == 0 {
		return nil
	}
	return s.verifyKeys(t, inputs, &output[0])
}

type verifier struct {
	*Task
	s        *Store
	retained filter
	sides    map[manifest.File]int // 2: the output reuses the pack
	times    times                 // of the output
	sum      uint64
	isWrong  bool
	isOutput bool
	piece    Batch
	buf      buffers
	scratch  []byte
}

func (v *verifier) addBatch(b *Batch) {
	// Retention reads only the index's times. One that is too early would delete the batch before its age.
	if !v.times.covers(timeStep{b.PositionAfter(), b.Timestamp}) {
		v.isWrong = true
	}
	if b.Count == 1 || b.IsHole() || v.Rules(b.Topic).Keys == record.NoKeys {
		v.addHash(b)
		return
	}
	v.piece = *b
	v.piece.split(1, v.addHash)    // the two sides may have split it differently
	if v.piece.First != b.Next() { // the hashes of single records do not cover the batch's count
		v.isWrong = true
	}
}

// checkCompacted refuses an output that keeps what its swap calls removed.
func (v *verifier) checkCompacted(s Span) {
	if v.isOutput && v.Rules(s.Topic).Compacted.Overlaps(s.First, s.Next) {
		v.isWrong = true
	}
}

func (v *verifier) addHash(b *Batch) {
	h := append(v.scratch[:0], b.Done...)
	for _, n := range [...]uint64{b.Topic, uint64(b.First), uint64(b.Position), uint64(b.Count), uint64(b.Timestamp), b.Index, b.BytesBefore, xxhash.Sum64(b.Records)} {
		h = binary.LittleEndian.AppendUint64(h, n)
	}
	v.sum += xxhash.Sum64(h)
	v.scratch = h
}

func (v *verifier) addRuns(runs manifest.Runs, checkTimes bool) error {
	for i := range runs {
		f, err := v.s.footer(&runs[i])
		if err != nil {
			return err
		}
		// The batches of reused packs are not decoded, so only the inputs' times keep them from expiring early.
		if checkTimes && slices.ContainsFunc(f.times, func(step timeStep) bool { return !v.times.covers(step) }) {
			v.isWrong = true
		}
		var last Span
		for k, err := range v.s.walk(&runs[i], bound{}, nil) {
			if err != nil {
				return err
			}
			if err := v.Pace(); err != nil {
				return err
			}
			if err := v.addChunk(&runs[i], *k); err != nil {
				return err
			}
			// The sum ignores the order, but a search would miss a chunk that is out of order.
			if !last.precedes(k.Span) {
				v.isWrong = true
			}
			last = k.Span
		}
	}
	return nil
}

func (v *verifier) addChunk(run *manifest.Run, k Chunk) error {
	if f := run.Packs[k.Pack]; v.sides[f] > 1 {
		// A reused pack is unchanged, so it is enough that both indexes list the same chunks. Its index in Run.Packs may
		// differ, so its hash stands for it.
		v.checkCompacted(k.Span)
		k.Pack = 0
		v.scratch = row.Append(append(v.scratch[:0], f.Hash...), &k, (*Chunk).fields)
		v.sum += xxhash.Sum64(v.scratch)
		return nil
	}
	if count, _ := k.retained(v.Rules(k.Topic)); count == 0 {
		// Above the floor only compaction empties a chunk, and the output must not keep what its swap calls removed.
		if v.isOutput && k.End > v.Rules(k.Topic).Floor {
			v.isWrong = true
		}
		return nil
	}
	batches, err := v.s.readChunk(&v.buf, run, &k)
	for i := range batches {
		// A search by timestamp would skip a chunk whose index understates it.
		if v.isOutput && k.MaxTimestamp != 0 && maxTimestamp(batches[i].Records, k.Newest) > k.MaxTimestamp {
			v.isWrong = true
		}
		v.checkCompacted(batches[i].span())
		v.retained.each(&batches[i], v.addBatch)
	}
	return err
}
