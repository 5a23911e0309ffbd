package offline

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/offline/salvage"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// logPass is one pass over a corrupt log. From a checkpoint up to a lost entry, it replays as a node does. From there up to
// the next checkpoint, it follows the offset index.
type logPass struct {
	o        *Node
	names    map[uint64]string // see salvage.New
	progress func(index uint64) error
	onBatch  func(b *pack.Batch, isLost bool) error // may be nil
	onGap    func(from, to record.Position)         // gets the positions that neither entries nor the index have; may be nil

	m         *machine.Machine
	salvage   *salvage.State // nil while the replay is exact
	last      uint64         // the entry passed last
	term      uint64         // the highest one so far
	writtenAt time.Time      // of the last readable entry

	pull    func() (commitlog.OffsetRecord, bool)
	next    commitlog.OffsetRecord
	hasNext bool

	lost         []LostEntries
	unproven     map[string]uint64 // by topic: the records in readable entries beyond the end of the index
	unprovenFrom uint64            // the first entry with any
	isEndUnknown bool              // the index has no batch after the last lost entry
}

var errNoCheckpoint = errors.New("the checkpoint at the start of the log is lost too, so its entries cannot be replayed: restore a backup")

// run passes the entries from a replayer's checkpoint to the end of the log.
func (p *logPass) run(from *replayer) (err error) {
	if from.m == nil {
		return errNoCheckpoint
	}
	p.m = from.m
	p.last = from.lastIndex
	p.term = from.m.Term()
	p.unproven = map[string]uint64{}
	index := audit{o: p.o}
	pull, stop := iter.Pull(index.indexRecords)
	defer stop()
	p.pull = pull
	p.next, p.hasNext = pull()
	if err := p.o.Store.Log.CorrectedFrames(p.last+1, p.passFrame); err != nil {
		return err
	}
	// An unreadable entry at the end is an unfinished write, unless another file shows that it was synced.
	var synced uint64
	if end := p.o.Store.Log.End; end != nil {
		synced = end.Index
		p.term = max(p.term, end.Term)
	}
	if c := p.o.Store.AtOrBefore(^uint64(0)); c != nil {
		synced = max(synced, c.Index)
	}
	p.skipIndexTo(p.last + 1)
	for p.last < synced || p.hasNext {
		if err := p.passLost(); err != nil {
			return err
		}
	}
	return index.indexErr
}

func (p *logPass) skipIndexTo(index uint64) {
	for p.hasNext && p.next.Index < index {
		p.next, p.hasNext = p.pull()
	}
}

// takeIndexed returns what the offset index has of the next entry.
func (p *logPass) takeIndexed() (indexed []commitlog.OffsetRecord) {
	p.skipIndexTo(p.last + 1)
	for p.hasNext && p.next.Index == p.last+1 {
		indexed = append(indexed, p.next)
		p.next, p.hasNext = p.pull()
	}
	return indexed
}

func appliedOf(indexed []commitlog.OffsetRecord) (accepted []commitlog.Applied) {
	for i := range indexed {
		accepted = append(accepted, indexed[i].Applied)
	}
	return accepted
}

func (p *logPass) passFrame(f *commitlog.Frame, guess []byte) error {
	if f.Index <= p.last || f.Damaged && guess == nil {
		return nil
	}
	for p.last+1 < f.Index {
		if err := p.passLost(); err != nil {
			return err
		}
	}
	p.term = max(p.term, f.Term)
	indexed := p.takeIndexed()
	data := f.Data
	if f.Damaged {
		// Wider corruption can mimic one wrong byte, so a matching checksum alone does not prove the guess.
		if !isPlausible(f, guess, indexed) {
			return p.salvageParts(indexed)
		}
		data = guess
	}
	p.noteTime(f.AppendedAt)
	accepted, err := p.apply(f, data, appliedOf(indexed))
	if err != nil {
		return err
	}
	batches, err := catalog.BatchesOf(data, accepted)
	if err != nil {
		return err
	}
	for i := 0; i < len(batches) && p.onBatch != nil; i++ {
		// A guess may be wrong, so only the index vouches for records, and only for unchanged ones.
		stored := f.Data[accepted[i].Pos:][:accepted[i].Len]
		isProven := !f.Damaged || len(stored) == 0
		isLost := !isProven && (i >= len(indexed) || !hasChecksum(stored, &indexed[i]))
		if err := p.onBatch(&batches[i], isLost); err != nil {
			return err
		}
	}
	return p.endEntry()
}

func hasChecksum(records []byte, r *commitlog.OffsetRecord) bool {
	return r.Link.Topic != 0 && crc32.Checksum(records, crc32.MakeTable(crc32.Castagnoli)) == r.Link.CRC
}

// isPlausible reports whether a corrected payload decodes, and agrees with the offset index.
func isPlausible(f *commitlog.Frame, guess []byte, indexed []commitlog.OffsetRecord) bool {
	corrected := *f
	corrected.Data = guess
	corrected.Damaged = false
	return new(replayer).entry(&corrected).Err == nil && !slices.ContainsFunc(indexed, func(r commitlog.OffsetRecord) bool {
		return int(r.Pos)+int(r.Len) > len(guess) || r.Link.Topic != 0 && !hasChecksum(guess[r.Pos:][:r.Len], &r)
	})
}

func (p *logPass) noteTime(unixNano int64) {
	if unixNano <= 0 {
		return
	}
	p.writtenAt = time.Unix(0, unixNano).UTC()
	if n := len(p.lost); n > 0 && p.lost[n-1].Before.IsZero() {
		p.lost[n-1].Before = p.writtenAt
	}
}

// apply gives a readable entry to the machine, and returns its accepted batches.
func (p *logPass) apply(f *commitlog.Frame, data []byte, indexed []commitlog.Applied) ([]commitlog.Applied, error) {
	typ := raft.LogType(f.Type)
	if p.salvage == nil && raftstore.IsForMachine(typ) {
		var result machine.Result
		_, err := p.m.Apply(f.Index, f.Term, typ == raft.LogConfiguration, data, &result)
		return result.Accepted, err
	}
	if typ != raft.LogCommand {
		return nil, nil
	}
	if err := p.salvage.Apply(f.Index, f.Term, data, indexed); err != nil {
		return nil, entry.WrapError(f.Index, f.Term, err)
	}
	if p.hasNext || entry.IsControl(data) {
		return indexed, nil
	}
	// Beyond the end of the index, nothing shows which parts were accepted. Appending them could bring in refused records
	// (V2).
	return indexed, entry.Batches(data, func(b *entry.Batch) {
		for i := range b.Parts {
			for at, part := range b.Parts[i].Pieces {
				if !part.Refused && (indexed == nil || b.PartPos[i]+at > indexed[len(indexed)-1].Pos) {
					p.unproven[part.Topic] += uint64(part.Count)
					p.unprovenFrom = cmp.Or(p.unprovenFrom, f.Index)
				}
			}
		}
		for _, e := range b.Echoes {
			if indexed == nil || e.Pos > indexed[len(indexed)-1].Pos {
				p.unproven[b.PartOf(&e).Topic]++
				p.unprovenFrom = cmp.Or(p.unprovenFrom, f.Index)
			}
		}
	})
}

func (p *logPass) passLost() error { return p.salvageParts(p.takeIndexed()) }

// salvageParts passes a lost entry. Its parts have checksums of their own, so some may be intact.
func (p *logPass) salvageParts(indexed []commitlog.OffsetRecord) (err error) {
	index := p.last + 1
	if n := len(p.lost); n == 0 || p.lost[n-1].Last != p.last {
		p.lost = append(p.lost, LostEntries{First: index, After: p.writtenAt})
	}
	p.lost[len(p.lost)-1].Last = index
	p.isEndUnknown = !p.hasNext
	records := make([][]byte, len(indexed))
	for i := range indexed {
		records[i], err = p.o.Store.Log.IntactRecords(&indexed[i])
		if err != nil {
			return err
		}
	}
	if err := p.beginSalvage().Lost(index, p.term, appliedOf(indexed), records); err != nil {
		return entry.WrapError(index, p.term, err)
	}
	for i := 0; i < len(indexed) && p.onBatch != nil; i++ {
		b := catalog.BatchOf(&indexed[i].Applied)
		b.Records = records[i]
		if err := p.onBatch(&b, len(b.Records) < int(indexed[i].Size())); err != nil {
			return err
		}
	}
	return p.endEntry()
}

func (p *logPass) beginSalvage() *salvage.State {
	if p.salvage == nil {
		p.salvage = salvage.New(p.m, importLimits(new(export.Header)), p.names)
	}
	return p.salvage
}

// endEntry returns to the exact state if the entry has a checkpoint.
func (p *logPass) endEntry() (err error) {
	p.last++
	if c := p.o.Store.AtOrBefore(p.last); p.salvage != nil && c != nil && c.Index == p.last {
		if p.m.Next > c.Next {
			return fmt.Errorf("the offset index reaches position %d at entry %d, but its checkpoint only %d", p.m.Next, c.Index, c.Next)
		}
		if p.m.Next < c.Next && p.onGap != nil {
			p.onGap(p.m.Next, c.Next)
		}
		p.salvage = nil
		p.m, err = p.o.machineAt(c)
		if err != nil {
			return err
		}
	}
	return p.progress(p.last)
}

// visitPlaceholders visits the batches that stand for a lost one.
func visitPlaceholders(lost pack.Batch, visit visitor) error {
	b := lost
	for b.First < lost.Next() {
		b.Count = uint32(min(lost.Next()-b.First, placeholdersPerBatch))
		b.Records = placeholders(b.Count)
		if err := visit(new(b)); err != nil {
			return err
		}
		b.First = b.Next()
		b.Position = b.PositionAfter()
	}
	return nil
}

func placeholders(count uint32) []byte {
	return bytes.Repeat(record.AppendToBatch(nil, record.Placeholder), int(count))
}
