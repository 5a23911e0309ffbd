package pack

import (
	"cmp"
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
		if err = cmp.Or(err, t.Pace()); err != nil {
			return err
		}
		v.retained.each(b, v.addBatch)
	}
	if err := v.addRuns(inputs, len(output) > 0); err != nil {
		return err
	}
	v.sum, v.isOutput = -v.sum, true
	if err := v.addRuns(output, false); err != nil {
		return err
	}
	if v.sum != 0 || v.isWrong {
		return ErrMismatch
	} else if len(output) == 0 {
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
	v.isWrong = v.isWrong || !v.times.covers(timeStep{b.PositionAfter(), b.Timestamp})
	if b.Count == 1 || b.IsHole() || v.Rules(b.Topic).Keys == record.NoKeys {
		v.addHash(b)
		return
	}
	v.piece = *b
	v.piece.split(1, v.addHash) // the two sides may have split it differently
	v.isWrong = v.isWrong || v.piece.First != b.Next()
}

// checkCompacted refuses an output that keeps what its swap calls removed.
func (v *verifier) checkCompacted(s Span) {
	v.isWrong = v.isWrong || v.isOutput && v.Rules(s.Topic).Compacted.Overlaps(s.First, s.Next)
}

func (v *verifier) addHash(b *Batch) {
	h := append(v.scratch[:0], b.Done...)
	for _, n := range [...]uint64{b.Topic, uint64(b.First), uint64(b.Position), uint64(b.Count), uint64(b.Timestamp), b.Index, b.BytesBefore, xxhash.Sum64(b.Records)} {
		h = binary.LittleEndian.AppendUint64(h, n)
	}
	v.sum = v.sum + xxhash.Sum64(h)
	v.scratch = h
}

func (v *verifier) addRuns(runs manifest.Runs, checkTimes bool) error {
	for i := range runs {
		f, err := v.s.footer(&runs[i])
		if err != nil {
			return err
		}
		v.isWrong = v.isWrong || checkTimes && slices.ContainsFunc(f.times, func(step timeStep) bool { return !v.times.covers(step) })
		var last Span
		for k, err := range v.s.walk(&runs[i], key{}, nil) {
			if err == nil {
				err = cmp.Or(v.Pace(), v.addChunk(&runs[i], *k))
			}
			if err != nil {
				return err
			}
			v.isWrong = v.isWrong || !last.precedes(k.Span)
			last = k.Span
		}
	}
	return nil
}

func (v *verifier) addChunk(run *manifest.Run, k Chunk) error {
	if f := run.Packs[k.Pack]; v.sides[f] > 1 {
		v.checkCompacted(k.Span)
		k.Pack = 0
		v.scratch = row.Append(append(v.scratch[:0], f.Hash...), &k, (*Chunk).fields)
		v.sum += xxhash.Sum64(v.scratch)
		return nil
	}
	if count, _ := k.retained(v.Rules(k.Topic)); count == 0 {
		v.isWrong = v.isWrong || v.isOutput && k.End > v.Rules(k.Topic).Floor // compaction has removed all of it
		return nil
	}
	batches, err := v.s.readChunk(&v.buf, run, &k)
	for i := range batches {
		v.checkCompacted(batches[i].span())
		v.retained.each(&batches[i], v.addBatch)
	}
	return err
}
