package entry

import (
	"encoding/binary"
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// A batch with flagParts has no request id, and this body:
//
//	parts  creator u64 | part... | from format 4 on: echo...
//	part   flags u8 | name length u8 | topic name | count u32
//	       | request id 16B, if flags&1 | expected offset u64, if flags&2 | mark, if flags&16
//	       | due time i64, if flags&32 | length u8 and the message of conditionFields, if flags&64
//	       | from format 4 on: length u8 and the message of partExtras.fields, if flags&128
//	       | from format 5 on: the table of frames.go, if that message says so | records length u32 | records
//
// flags&4 joins a part to the one before it. A part with flags&8 was refused by the leader, and has
// neither a name nor records.
const (
	partRequestID = 1 << iota
	partConditional
	partJoined
	partRefused
	partDone
	partScheduled
	partIf
	partHasExtras

	partFixedBytes    = 1 + 1 + 4 + 4
	maxConditionBytes = 1 + 3*2 + 9*11
	maxExtrasBytes    = 1 + 6*2 + 4*11 + 4 + 6 + 3 // a spread is smaller than the fields of Kafka, which it excludes
)

func conditionFields(k *record.KeyCondition, c *row.Codec) {
	row.Int(c, 1, &k.Expect)
	row.Int(c, 2, &k.Offset)
	row.Int(c, 3, &k.Found.TopicID)
	row.Int(c, 4, &k.Found.Next)
	c.Bool(5, &k.Found.Exists)
	row.Int(c, 6, &k.Found.Offset)
	row.Int(c, 7, &k.Found.Position)
	row.Int(c, 8, &k.TopicID)
	// From format 5 on:
	c.Bool(9, &k.IsWhole)
	row.Int(c, 10, &k.PartitionID)
	row.Int(c, 11, &k.Found.PartitionID)
	row.Int(c, 12, &k.Found.NullsSince)
}

// partExtras has what format 4 adds to a part. The flags are used up, so later additions go here too.
type partExtras struct {
	hasWriter, isExempt bool
	span                uint64 // of its done
	namesPartition      bool
	isKafka             bool
	spread              record.Spread
	isCompressed        bool // from format 5 on

	// The rest is zero unless a Kafka producer is idempotent.
	producer       uint64 // its id plus 1
	epoch          uint16
	sequence       uint32
	hasPredecessor bool
	principal      uint64

	// From format 5 on, a part in a transaction has opened. A copy of one has isCopied, and the producer without isKafka.
	opened   uint64
	isCopied bool
}

func extrasOf(p *record.Part) partExtras {
	if p.Refused {
		// The cluster's format may be the very reason for the refusal.
		return partExtras{}
	}
	x := partExtras{hasWriter: p.HasWriter, isExempt: p.IsExempt, namesPartition: p.NamesPartition, isKafka: p.Kafka != nil, spread: p.Spread}
	x.isCompressed = p.Frames != nil
	if p.Done != nil {
		x.span = p.Done.Span
	}
	if k := p.Kafka; k.IsIdempotent() {
		x.producer = uint64(k.ProducerID) + 1
		x.epoch = uint16(k.Epoch)
		x.sequence = uint32(k.Sequence)
		x.hasPredecessor = k.HasPredecessor
		x.principal = k.Principal
		x.opened = k.Opened
	}
	if t := p.CopiedFrom; t != nil {
		x.isCopied = true
		x.producer = uint64(t.ProducerID) + 1
		x.opened = t.Opened
	}
	return x
}

func (x *partExtras) fields(c *row.Codec) {
	c.Bool(1, &x.hasWriter)
	c.Bool(2, &x.isExempt)
	row.Int(c, 3, &x.span)
	c.Bool(4, &x.namesPartition)
	c.Bool(5, &x.isKafka)
	row.Int(c, 6, &x.producer)
	row.Int(c, 7, &x.epoch)
	row.Int(c, 8, &x.sequence)
	c.Bool(9, &x.hasPredecessor)
	row.Int(c, 10, &x.principal)
	row.Int(c, 11, &x.spread.Partitions)
	row.Int(c, 12, &x.spread.Keyless)
	c.Bool(13, &x.spread.IsDeclined)
	c.Bool(14, &x.isCompressed)
	row.Int(c, 15, &x.opened)
	c.Bool(16, &x.isCopied)
}

func (x *partExtras) append(dst []byte) []byte {
	at := len(dst)
	c := row.Writer(append(dst, 0))
	x.fields(&c)
	dst = c.Bytes()
	dst[at] = byte(len(dst) - at - 1)
	return dst
}

// extras reads what partExtras.append wrote into p, and the frames that it announces.
func (f *Fields) extras(p *record.Part) error {
	var x partExtras
	c := row.Reader(f.Take(int(f.U8())))
	x.fields(&c)
	if !f.Short && c.Close() != nil {
		// The field may be a condition of a newer version. Ignoring it would append records that other nodes refuse.
		return &unknownKindError{"part with further fields"}
	}
	p.HasWriter = x.hasWriter
	p.IsExempt = x.isExempt
	p.NamesPartition = x.namesPartition
	p.Spread = x.spread
	if x.isKafka {
		p.Kafka = &record.KafkaBatch{
			ProducerID: int64(x.producer - 1), Epoch: int16(x.epoch), Sequence: int32(x.sequence),
			HasPredecessor: x.hasPredecessor, Principal: x.principal, Opened: x.opened,
		}
	}
	if x.isCopied {
		p.CopiedFrom = &record.Transaction{ProducerID: int64(x.producer - 1), Opened: x.opened}
	}
	if p.Done != nil {
		p.Done.Span = x.span
	}
	if x.isCompressed {
		p.Frames = f.frames()
	}
	f.Short = f.Short || x == partExtras{} || x != extrasOf(p)
	return nil
}

// partsSize returns an upper bound on the bytes that the parts take after the header of their batch.
func partsSize(parts []record.Part) int {
	size := 8
	for i := range parts {
		size += partFixedBytes + requestIDBytes + 8 + len(parts[i].Topic) + frameTableSize(parts[i].Frames) + parts[i].StoredBytes()
		if done := parts[i].Done; done != nil {
			size += MarksSize(*done)
		}
		if parts[i].Due != 0 {
			size += 8
		}
		if parts[i].If != nil {
			size += maxConditionBytes
		}
		if extrasOf(&parts[i]) != (partExtras{}) {
			size += maxExtrasBytes
		}
	}
	return size
}

// AppendParts appends the batch h with its parts, which must have passed CheckParts.
func AppendParts(dst []byte, h *Batch) []byte { return BeginParts(dst, h, 0) }

// BeginParts is like AppendParts, but the caller then appends extra more bytes of records for the last part. The counts
// must include those records, and that part must not be compressed.
func BeginParts(dst []byte, h *Batch, extra int) []byte {
	if h.Legacy {
		return appendLegacy(dst, h, extra)
	}
	le := binary.LittleEndian
	dst = appendHeader(dst, h, flagParts|flagIf(h.Copied, flagCopied), 0)
	begin := len(dst)
	dst = AppendU64(dst, h.Creator)
	for i, p := range h.Parts {
		if p.Refused {
			// A refused part was not checked, so its fields could make the entry undecodable. Its count stays, for the
			// sequence.
			p.Topic = ""
			p.Records = nil
			p.Frames = nil
			p.Done = nil
			p.If = nil
		}
		hasID := p.Key != record.Key{}
		extras := extrasOf(&p)
		hasExtras := extras != partExtras{}
		dst = append(dst, flagIf(hasID, partRequestID)|flagIf(p.Conditional, partConditional)|flagIf(p.Joined, partJoined)|
			flagIf(p.Refused, partRefused)|flagIf(p.Done != nil, partDone)|flagIf(p.Due != 0, partScheduled)|flagIf(p.If != nil, partIf)|
			flagIf(hasExtras, partHasExtras))
		dst = le.AppendUint32(AppendName(dst, p.Topic), p.Count)
		if hasID {
			dst = append(dst, p.Key[:]...)
		}
		if p.Conditional {
			dst = AppendU64(dst, uint64(p.Expected))
		}
		if p.Done != nil {
			dst = appendMark(dst, p.Done, nil)
		}
		if p.Due != 0 {
			dst = AppendU64(dst, uint64(p.Due))
		}
		if p.If != nil {
			at := len(dst)
			c := row.Writer(append(dst, 0))
			conditionFields(p.If, &c)
			dst = c.Bytes()
			dst[at] = byte(len(dst) - at - 1)
		}
		if hasExtras {
			dst = extras.append(dst)
		}
		if p.Frames != nil {
			dst = appendFrames(dst, &p)
			continue
		}
		size := len(p.Records)
		if i == len(h.Parts)-1 {
			size += extra
		}
		dst = append(le.AppendUint32(dst, uint32(size)), p.Records...)
	}
	dst = appendEchoes(dst, h.Echoes)
	le.PutUint32(dst[begin-4:], uint32(len(dst)-begin+extra))
	return dst
}

func flagIf(set bool, value byte) byte {
	if set {
		return value
	}
	return 0
}

// CheckParts returns a *record.InvalidError unless the parts form a valid batch with the given number of records. It
// does not look into the records.
func CheckParts(parts []record.Part, count uint32) error {
	invalid := func(format string, args ...any) error {
		return &record.InvalidError{Field: "parts", Why: fmt.Sprintf(format, args...)}
	}
	if len(parts) == 0 || len(parts) > record.MaxParts {
		return invalid("a batch must have 1 to %d parts, not %d", record.MaxParts, len(parts))
	}
	var sum uint64
	first := &parts[0] // of the current group
	for i := range parts {
		p := &parts[i]
		sum += uint64(p.Count)
		if !p.Joined {
			first = p
		}
		switch {
		case p.Count == 0, !p.Refused && uint64(p.Count) > uint64(p.RecordBytes()):
			return invalid("part %d has %d records in %d bytes", i, p.Count, p.RecordBytes())
		case p.Frames != nil && !hasValidFrames(p):
			return invalid("part %d cannot be compressed, or its frames do not fit it", i)
		case p.Joined && (i == 0 || p.Key != record.Key{}):
			return invalid("part %d is joined, and is the first or has a request key", i)
		case p.Done != nil && (p.Joined || CheckMarks(*p.Done) != nil):
			return invalid("part %d has a done, and is joined or the done is malformed", i)
		case p.If != nil && !hasValidCondition(p):
			return invalid("part %d has a condition that is malformed or lacks a key", i)
		case p.IsSpread() && !p.Refused && !hasValidSpread(p):
			return invalid("part %d cannot be spread over %d partitions", i, p.Spread.Partitions)
		case p.Due < 0:
			return invalid("part %d is due before 1970", i)
		case p.Kafka != nil && p.Joined, first.Kafka != nil && !p.Refused && !fitsKafkaGroup(p, first):
			return invalid("part %d does not fit a Kafka batch, which has one topic, a valid sequence and no other options", i)
		case !p.Refused:
			if err := record.CheckTopic(p.Topic); err != nil {
				return err
			}
		}
	}
	if sum != uint64(count) {
		return invalid("the parts have %d records, and the batch %d", sum, count)
	}
	return nil
}

// fitsKafkaGroup reports whether p may be in a Kafka client's group. Its offsets must follow from those of the first part (KF1),
// and only the sequence may make it a duplicate.
func fitsKafkaGroup(p, first *record.Part) bool {
	if k := first.Kafka; k.IsIdempotent() && (k.Epoch < 0 || k.Sequence < 0) {
		return false
	}
	if k := first.Kafka; k.TransactionalID != "" && !k.IsIdempotent() {
		return false
	}
	hasCondition := p.Conditional || p.If != nil
	hasOptions := p.Key != record.Key{} || p.Done != nil || p.Due != 0
	return p.Topic == first.Topic && !hasCondition && !hasOptions
}

func hasValidSpread(p *record.Part) bool {
	s := p.Spread
	isInRange := s.Keyless < s.Partitions && s.Partitions <= record.MaxPartitions
	return isInRange && !p.HasPartitionName() && !p.NeedsOnePartition()
}

func hasValidCondition(p *record.Part) bool {
	c := p.If
	// The ids of partitions come only with IsWhole, by which NeededFormat knows them.
	fitsScope := c.PartitionID == 0 && c.Found.PartitionID == 0
	if c.IsWhole {
		fitsScope = p.HasOneKey()
	}
	return c.Expect != 0 && c.Expect <= record.ExpectOffset && fitsScope && len(p.FirstKey()) > 0
}

// decodeParts fills in the parts of h from body, which begins at h.Pos of its entry.
func (h *Batch) decodeParts(body []byte) error {
	f := Fields{Rest: body}
	h.Creator = f.U64()
	for len(f.Rest) > 0 && !f.Short && !f.isAtEcho() && len(h.Parts) < record.MaxParts {
		flags := f.U8()
		p := record.Part{
			Topic: f.Name(), Count: f.U32(),
			Conditional: flags&partConditional != 0, Joined: flags&partJoined != 0, Refused: flags&partRefused != 0,
		}
		if flags&partRequestID != 0 {
			p.Key = f.ID()
		}
		if p.Conditional {
			p.Expected = record.Offset(f.U64())
		}
		if flags&partDone != 0 {
			p.Done = new(f.mark(nil))
		}
		if flags&partScheduled != 0 {
			p.Due = record.Millis(f.U64())
		}
		if flags&partIf != 0 {
			c := row.Reader(f.Take(int(f.U8())))
			p.If = new(record.KeyCondition)
			conditionFields(p.If, &c)
			f.Short = f.Short || c.Close() != nil
		}
		if flags&partHasExtras != 0 {
			if err := f.extras(&p); err != nil {
				return err
			}
		}
		if p.Frames == nil {
			p.Records = f.Take(int(f.U32()))
		}
		f.Short = f.Short || p.CopiedFrom != nil && !h.Copied
		h.PartPos = append(h.PartPos, h.Pos+uint32(len(body)-len(f.Rest)-p.StoredBytes()))
		h.Parts = append(h.Parts, p)
	}
	h.decodeEchoes(&f)
	fitsCopy := len(h.Parts) == 1 && h.Parts[0].Conditional && !h.Parts[0].Refused
	if !f.IsDone() || h.Copied && !fitsCopy {
		return fmt.Errorf("%w: parts at %d", ErrMalformed, h.Pos)
	}
	if err := CheckParts(h.Parts, h.Count); err != nil && !h.IsHole() {
		return fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return nil
}
