package requestid

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/logd-io/logd/internal/replica/state/table"
	"github.com/logd-io/logd/internal/wire/record"
)

// A checkpoint has these rows, in this order. Integers are little endian. A table that was never used has no rows.
//
//	date   kind u8 = 1 | nanoseconds i64                       one for each of the latest ticks
//	clock  kind u8 = 2 | ticks u32 | added u32 | removed u32
//	ids    kind u8 = 3 | principal u64 | tick u32 | id...      by principal, then oldest first
//	id     hash 12B | digest u32 | offset u64
const (
	kindDate = iota + 1
	kindClock
	kindIDs

	dateBytes   = 1 + 8
	clockBytes  = 1 + 3*4
	headerBytes = 1 + 8 + 4
	idBytes     = 12 + 4 + 8
	fullRow     = headerBytes + 1024*idBytes
)

var le = binary.LittleEndian

func appendDate(b []byte, date time.Duration) []byte {
	return le.AppendUint64(append(b, kindDate), uint64(date))
}

func (c *clock) row() []byte {
	return le.AppendUint32(le.AppendUint32(le.AppendUint32([]byte{kindClock}, c.ticks), c.added), c.removed)
}

func appendHeader(b []byte, principal uint64, tick uint32) []byte {
	return le.AppendUint32(le.AppendUint64(append(b, kindIDs), principal), tick)
}

func (x *id) appendTo(b []byte) []byte {
	return le.AppendUint64(le.AppendUint32(append(b, x.hash[:]...), x.digest), uint64(x.offset))
}

func dateChecksum(date time.Duration) uint64 { return xxhash.Sum64(appendDate(nil, date)) }

func (x *id) checksum(principal uint64, tick uint32) uint64 {
	return xxhash.Sum64(x.appendTo(appendHeader(make([]byte, 0, headerBytes+idBytes), principal, tick)))
}

func (c *clock) isUsed() bool { return c.ticks > 0 || c.added > 0 }

// Sum returns a checksum of the whole table in constant time, or 0 if the table was never used.
func (t *Table) Sum() uint64 {
	if !t.isUsed() {
		return 0
	}
	return t.sum + t.datesSum + xxhash.Sum64(t.row())
}

// Snapshot returns the current rows, and copies no id. It fails with table.ErrCorrupt, after the last row, if they do not
// have the table's sum (M2).
func (t *Table) Snapshot() table.Rows {
	s := &snapshot{clock: t.clock, sum: t.Sum(), blocks: blocks{all: slices.Clone(t.blocks.all)}, principals: make([]principal, len(t.principals))}
	for i, p := range t.largest.all {
		s.principals[i] = *p
	}
	return s.rows
}

type snapshot struct {
	clock
	sum        uint64
	blocks     blocks
	principals []principal
}

func (s *snapshot) rows(each func([]byte) error) error {
	if !s.isUsed() {
		return nil
	}
	row := s.row() // the row that is not written yet
	sum := xxhash.Sum64(row)
	for _, date := range s.dates {
		sum += dateChecksum(date)
		if err := each(appendDate(nil, date)); err != nil {
			return err
		}
	}
	var header []byte
	// The order of the heap depends on a node's history, and all nodes must write equal checkpoints.
	for _, p := range slices.SortedFunc(slices.Values(s.principals), func(a, b principal) int { return cmp.Compare(a.name, b.name) }) {
		for x, tick := range s.blocks.idsOf(p.chain) {
			header = appendHeader(header[:0], p.name, tick)
			if len(row) == fullRow || !bytes.HasPrefix(row, header) {
				if err := each(row); err != nil {
					return err
				}
				row = append(row[:0], header...)
			}
			row = x.appendTo(row)
			sum += x.checksum(p.name, tick)
		}
	}
	if err := each(row); err != nil || sum == s.sum {
		return err
	}
	return table.ErrCorrupt
}

// Loader returns a function that adds the next row of a snapshot to a new table. The caller compares the sums at the end.
func (t *Table) Loader() func(row []byte) error {
	var c clock // the table gets it only when it is complete
	return func(b []byte) error {
		var ok bool
		switch {
		case t.isUsed():
			if len(b) > headerBytes && b[0] == kindIDs {
				ok = t.loadIDs(le.Uint64(b[1:]), le.Uint32(b[9:]), b[headerBytes:])
			}
		case len(b) == dateBytes && b[0] == kindDate:
			c.addDate(time.Duration(le.Uint64(b[1:])))
			ok = true
		case len(b) == clockBytes && b[0] == kindClock:
			c.ticks = le.Uint32(b[1:])
			c.added = le.Uint32(b[5:])
			c.removed = le.Uint32(b[9:])
			t.clock = c
			ok = c.isValid()
		}
		if !ok {
			return errors.New("malformed row of request ids")
		}
		return nil
	}
}

func (c *clock) isValid() bool {
	hasDates := len(c.dates) <= int(c.ticks) && c.firstDated() <= max(c.removed, 1)
	isInOrder := c.removed <= c.added && c.added <= c.ticks+1 && c.ticks < 1<<31
	return c.isUsed() && hasDates && isInOrder
}

func (t *Table) loadIDs(principal uint64, tick uint32, ids []byte) bool {
	lowest := t.firstDated()
	if p := t.principals[principal]; p != nil {
		spans := t.blocks.all[p.tail].spans
		lowest = spans[len(spans)-1].tick
	} else if len(t.principals) > maxPrincipals {
		return false
	}
	if tick < lowest || tick > t.added {
		return false
	}
	for b := range slices.Chunk(ids, idBytes) {
		if len(b) < idBytes || t.count == Max {
			return false
		}
		if !t.push(principal, tick, id{hash(b), le.Uint32(b[12:]), record.Offset(le.Uint64(b[16:]))}) {
			return false
		}
	}
	return true
}
