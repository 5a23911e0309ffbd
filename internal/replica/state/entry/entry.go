// Package entry encodes and decodes the commands that Raft replicates for logd. A data
// entry has batches of records, a control entry says something about the whole log.
//
// No layout of formats 1 and 2 may change, since nodes replay old logs. Format 3 still writes each mark and change
// in the oldest layout that can store it; the methods NeedsTables tell which need a newer one.
//
// The package does no I/O, and leaves all decisions to package machine.
package entry

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/logd-io/logd/internal/wire/record"
)

const (
	// MaxBatchBytes bounds the size of the records in one batch. The largest record (1 MiB less 4 KiB) fits together
	// with the fields that the leader adds, and four batches fit into an RPC.
	MaxBatchBytes = 1 << 20
	// FullBytes is the size at which an entry takes no more batches.
	FullBytes = 256 << 10
)

// CheckBatchBytes returns a *record.InvalidError if n bytes of records are too many for one batch.
func CheckBatchBytes(n int) error {
	if n > MaxBatchBytes {
		return &record.InvalidError{Field: "records", Why: fmt.Sprintf("a batch of %d bytes exceeds the limit of %d; split it", n, MaxBatchBytes)}
	}
	return nil
}

// The data of an entry. Fixed integers are little endian.
//
//	data     kind u8 = 1 | batch count uvarint | batch...
//	batch    producer 16B | principal hash u64 | epoch u32 | first sequence u64 | count u32
//	         | flags u8 | request id 16B, if flags&1 | digests, if flags&16 (requestids.go) | timestamp i64
//	         | body length u32 | body: parts if flags&2, marks if flags&4, else records (legacy.go)
//	records  count × {length uvarint, message}; as received, never decoded here
//
//	control  kind u8 = 2 | type u8 | body
//	  cluster  type 1 | uuid, 36 characters
//	  lowest   type 2 | position u64
//	  announce type 3 | index u64 | fingerprint u64 | node id
//	           index is the announcement before, 0 for none; the fingerprint, whose
//	           lowest byte is its version, is of the announcing leader's state just
//	           after it
//	  succeed  type 4 | former uuid, 36 characters | uuid, 36 characters
//
// parts.go, marks.go, topics.go, consumers.go and mirror.go have the layouts of topics, consumers and mirrors.
// groups.go and commits.go have those of Kafka's groups, transactions.go those of transactions, and frames.go
// that of compressed parts.
const (
	kindData    = 1
	kindControl = 2

	controlCluster  = 1
	controlLowest   = 2
	controlAnnounce = 3
	controlSucceed  = 4

	flagRequestID = 1
	flagParts     = 2
	flagMarks     = 4
	flagCopied    = 8
	flagDigests   = 16

	batchFixedBytes = 16 + 8 + 4 + 8 + 4 + 1 + 8 + 4
	batchFlagsAt    = 16 + 8 + 4 + 8 + 4
	requestIDBytes  = 16
)

// ErrMalformed reports data that is not a valid entry of any version.
var ErrMalformed = errors.New("malformed entry payload")

// unknownKindError is the error for an entry that is intact, but of a kind that this version does not know. WrapError
// adds the entry's index and term.
type unknownKindError struct{ what string }

func (e *unknownKindError) Error() string { return "unknown " + e.what }

// WrapError returns err, which a decoder gave for the entry at index, as an error that names the
// entry.
func WrapError(index, term uint64, err error) error {
	var u *unknownKindError
	if errors.As(err, &u) {
		return &UnknownError{Index: index, Term: term, What: u.what}
	}
	return fmt.Errorf("apply entry %d: %w", index, err)
}

// UnknownError stops a node that has to apply an entry which its version cannot read. If the node skipped the entry,
// its state would differ from that of newer nodes. It loses nothing by stopping: the entry stays in its log, and a
// newer version applies it.
type UnknownError struct {
	Index, Term uint64
	What        string // the kind, and the type
}

func (e *UnknownError) Error() string {
	return fmt.Sprintf("entry %d is a %s, which this version of logd does not know: a newer one wrote it, on the leader of term %d; "+
		"start this node with that version; its data is intact, and nothing is lost", e.Index, e.What, e.Term)
}

// IsControl reports whether payload is a control entry. Any other is a data entry, or of a kind
// that this version does not know.
func IsControl(payload []byte) bool { return len(payload) > 0 && payload[0] == kindControl }

// BeginData appends the beginning of a data entry. The caller must then append that number of batches.
func BeginData(dst []byte, batches int) []byte {
	return binary.AppendUvarint(append(dst, kindData), uint64(batches))
}

// Batch is a batch of a data entry. It has parts, marks, the commit of a Kafka group, or a call about a transaction.
type Batch struct {
	Producer      [16]byte
	PrincipalHash uint64 // a copied batch stores its SourceID here
	Epoch         uint32
	FirstSeq      uint64
	Count         uint32
	Timestamp     int64
	Pos, Len      uint32 // where in the payload the batch's body is

	Parts   []record.Part
	PartPos []uint32 // where in the payload the records of each part begin, or its frames
	Creator uint64   // identifies the principal, for the limits on creating topics; 0: an administrator
	Legacy  bool     // it has the layout from before topics; see CheckLegacy
	Copied  bool     // a mirror has copied its one part
	Echoes  []Echo

	// From format 3 on, a batch with request ids may have a digest of each part's records, and with them the principal
	// against which its request ids count.
	Digests   []uint32
	Principal uint64

	Marks []record.Mark // a batch with marks has nothing else

	Offsets *GroupCommit // a batch with a commit has nothing else

	Call *TransactionCall // a batch with a call has nothing else
}

// Size returns an upper bound on the bytes that h takes in an entry.
func (h *Batch) Size() int {
	switch {
	case h.Call != nil:
		return batchFixedBytes + h.Call.Size()
	case h.Offsets != nil:
		return batchFixedBytes + h.Offsets.Size()
	case h.Marks != nil:
		return batchFixedBytes + MarksSize(h.Marks...)
	case h.Legacy:
		return h.digestsSize() + legacySize(&h.Parts[0])
	}
	return batchFixedBytes + h.digestsSize() + partsSize(h.Parts) + EchoesSize(h.Echoes)
}

// appendHeader appends the header of h for a body of n bytes.
func appendHeader(dst []byte, h *Batch, flags byte, n int) []byte {
	dst = append(dst, h.Producer[:]...)
	dst = binary.LittleEndian.AppendUint64(dst, h.PrincipalHash)
	dst = binary.LittleEndian.AppendUint32(dst, h.Epoch)
	dst = binary.LittleEndian.AppendUint64(dst, h.FirstSeq)
	dst = binary.LittleEndian.AppendUint32(dst, h.Count)
	dst = append(dst, flags|flagIf(h.Digests != nil, flagDigests))
	if flags&flagRequestID != 0 {
		dst = append(dst, h.Parts[0].Key[:]...)
	}
	if h.Digests != nil {
		dst = h.appendDigests(dst)
	}
	dst = binary.LittleEndian.AppendUint64(dst, uint64(h.Timestamp))
	return binary.LittleEndian.AppendUint32(dst, uint32(n))
}

// Batches passes every batch of a data entry to the callback, in order. It decodes compressed parts, so each part has its
// Records. h is valid until the callback returns.
func Batches(payload []byte, each func(h *Batch)) error {
	var failed error
	err := BatchesAsStored(payload, func(h *Batch) {
		for i := 0; i < len(h.Parts) && failed == nil; i++ {
			failed = DecodeRecords(&h.Parts[i])
		}
		if failed == nil {
			each(h)
		}
	})
	return cmp.Or(failed, err)
}

// BatchesAsStored is like Batches, but reads headers only. A compressed part has Frames and no Records.
func BatchesAsStored(payload []byte, each func(h *Batch)) error {
	if len(payload) == 0 {
		return ErrMalformed
	}
	if payload[0] != kindData {
		return &unknownKindError{fmt.Sprintf("payload of kind %d", payload[0])}
	}
	n, w := binary.Uvarint(payload[1:])
	if w <= 0 {
		return ErrMalformed
	}
	pos := 1 + w
	if n == 0 || n > uint64(len(payload)-pos)/batchFixedBytes {
		return fmt.Errorf("%w: %d batches in %d bytes", ErrMalformed, n, len(payload))
	}
	var memory struct { // one allocation serves all batches with one part
		batch   Batch
		part    [1]record.Part
		partPos [1]uint32
		digest  [1]uint32
	}
	h := &memory.batch
	parts := memory.part[:]
	partPos := memory.partPos[:]
	digests := memory.digest[:]
	decodedBytes := 0
	for range n {
		p := payload[pos:]
		if len(p) < batchFixedBytes {
			return fmt.Errorf("%w: batch header at %d", ErrMalformed, pos)
		}
		*h = Batch{ //nolint:govet // unusedwrite misses the reads through h
			PrincipalHash: binary.LittleEndian.Uint64(p[16:]),
			Epoch:         binary.LittleEndian.Uint32(p[24:]),
			FirstSeq:      binary.LittleEndian.Uint64(p[28:]),
			Count:         binary.LittleEndian.Uint32(p[36:]),
		}
		copy(h.Producer[:], p)
		flags := p[batchFlagsAt]
		f := Fields{Rest: p[batchFlagsAt+1:]}
		if flags&^(flagRequestID|flagParts|flagDigests) != 0 && flags != flagMarks && flags != flagParts|flagCopied {
			// A newer version has written the batch. Ignoring a flag would give this node another state than its peers.
			return &unknownKindError{fmt.Sprintf("batch with flags %#x", flags)}
		}
		var id []byte
		if flags&flagRequestID != 0 {
			id = f.Take(requestIDBytes)
		}
		if flags&flagDigests != 0 {
			h.decodeDigests(&f, digests)
			digests = h.Digests
		}
		h.Timestamp = int64(f.U64())
		h.Len = f.U32()
		if f.Short || id != nil && flags&flagParts != 0 {
			return fmt.Errorf("%w: batch header at %d", ErrMalformed, pos)
		}
		at := len(p) - len(f.Rest)
		isCountValid := (h.Count == 0) == (flags == flagMarks)
		// A record takes at least a byte. Only parts may count more: refused parts, holes and compressed parts.
		lacksRecords := h.Count > h.Len && flags&flagParts == 0
		if uint64(h.Len) > uint64(len(p)-at) || !isCountValid || lacksRecords {
			return fmt.Errorf("%w: %d records in %d bytes at %d", ErrMalformed, h.Count, h.Len, pos)
		}
		h.Pos = uint32(pos + at)
		if flags != flagMarks {
			h.Parts = parts[:0]
			h.PartPos = partPos[:0]
			h.Copied = flags&flagCopied != 0
		}
		var err error
		switch body := p[at : at+int(h.Len)]; {
		case flags == flagMarks:
			err = h.decodeMarks(body)
		case flags&flagParts != 0:
			err = h.decodeParts(body)
			parts, partPos = h.Parts, h.PartPos
		default:
			err = h.decodeLegacy(id, body)
		}
		if err != nil {
			return err
		}
		if h.Digests != nil && len(h.Digests) != len(h.Parts) {
			return fmt.Errorf("%w: %d digests for %d parts at %d", ErrMalformed, len(h.Digests), len(h.Parts), pos)
		}
		decodedBytes += h.decodedBytes()
		if decodedBytes > maxDecodedBytes {
			return fmt.Errorf("%w: its frames have more than %d bytes of records", ErrMalformed, maxDecodedBytes)
		}
		each(h)
		pos += at + int(h.Len)
	}
	if pos != len(payload) {
		return fmt.Errorf("%w: %d bytes after the last batch", ErrMalformed, len(payload)-pos)
	}
	return nil
}
