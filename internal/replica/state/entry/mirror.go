package entry

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// The layout of the control entry of a mirror. consumers.go has the layout of the progress field, and marks.go that of
// the consumer field within it.
//
//	mirror   type 9 | op u8 | peer's uuid, as a name | version u64 | next topic id u64 | patterns u8 | name...
//	         | bindings u32 | binding... | consumers u32 | {source id u64, remove u8, progress}...
//	binding  name | source id u64 | target id u64 | first offset u64 | seen offset u64 | age i64
//
// A batch with flagParts|flagCopied has one conditional part. Its producer is the uuid of the source,
// and its principal hash holds the topic's id there.
const (
	controlMirror = 9

	// MaxPatterns is how many patterns a link may have.
	MaxPatterns = 64
	// CopyOverhead is how many bytes a copied batch takes in an entry besides its records and its topic's name.
	CopyOverhead = batchFixedBytes + 8 + partFixedBytes + 8
	// maxStartOffset is the highest offset at which a topic can be started. Its offsets can still grow without overflow.
	maxStartOffset = 1 << 62
)

// Patterns select topics by name. In a pattern, * stands for any text.
type Patterns []string

// Match reports whether a pattern matches the topic. Its partitions and its dead letters match if it does.
func (ps Patterns) Match(topic string) bool {
	topic = record.BaseTopic(topic)
	for _, p := range ps {
		if ok, _ := path.Match(p, topic); ok { // Check allows no syntax that can fail
			return true
		}
	}
	source, isDead := strings.CutSuffix(topic, record.DeadSuffix)
	return isDead && ps.Match(source)
}

// Check returns a *record.InvalidError unless a link can have the patterns.
func (ps Patterns) Check() error {
	if len(ps) > MaxPatterns {
		return &record.InvalidError{Field: "topics", Why: fmt.Sprintf("%d patterns exceed the limit of %d", len(ps), MaxPatterns)}
	}
	for _, p := range ps {
		if record.CheckBareTopic(strings.ReplaceAll(p, "*", "x")) != nil {
			return &record.InvalidError{Field: "topics", Why: fmt.Sprintf("%.140q is not a valid pattern: use a topic name without a partition, in which * matches any text", p)}
		}
	}
	return nil
}

// Append appends the patterns in the encoding that entries and checkpoints use.
func (ps Patterns) Append(b []byte) []byte {
	b = append(b, byte(len(ps)))
	for _, p := range ps {
		b = AppendName(b, p)
	}
	return b
}

// Patterns returns what Patterns.Append wrote. The caller checks them.
func (f *Fields) Patterns() (ps Patterns) {
	for range f.U8() {
		ps = append(ps, f.Name())
	}
	return ps
}

// MirrorOp is the kind of a MirrorChange. The first four values also serve as the state of a link, which is the last
// of them that was applied to it.
type MirrorOp uint8

// The changes of a mirror.
const (
	Follow  MirrorOp = iota + 1 // only a mirror from the peer writes the topics of the patterns
	Promote                     // clients write them, and mirrors from the peer are refused
	Seal                        // the topics take no records, because the peer takes over
	Unseal                      // clients write them again
	Bind                        // turns topics into copies of the peer's topics, and sets their cursors and queues
	SkipGap                     // the copies drop their records and continue at Binding.First

	// Format 3 adds the following.

	Sync     // sets cursors and queues, and replaces pages of jobs
	BeginRun // creates or rewinds queues, unless they are in that generation already
	Vouch    // the consumers have missed no done up to Version
	Doubt    // they may have
	Reset    // forgets the link's versions, of which Version is the highest, since the source has gone back
	Settle   // the copies have all jobs as of Version, when the source's floors were at Binding.Lowest

	LastMirrorOp = Settle
)

var mirrorOps = [...]string{
	Follow: "follow", Promote: "take over from", Seal: "seal for", Unseal: "unseal for", Bind: "update copies of", SkipGap: "skip records of",
	Sync: "update consumers of", BeginRun: "begin queues of", Vouch: "vouch for consumers of", Doubt: "doubt consumers of", Reset: "reset versions of",
	Settle: "settle floors of",
}

// Binding makes a topic the copy of a topic in the peer, or updates what a copy knows of its origin.
type Binding struct {
	Name     string
	SourceID uint64
	TargetID uint64             // the id that the topic must have; 0: it is missing, or never had a record
	First    record.Offset      // the offset at which a new copy begins
	Seen     record.Offset      // the next offset in the source
	Config   record.TopicConfig // in the source

	// Format 3 adds the following.
	Lowest record.Offset // in the source. SkipGap: if it is not 0, a fill brings the pinned records below it
	Floor  Boundary      // for that fill, as Keep.From; the target's leader sets it
	Keys   SourceKeys

	AppendOnlyFrom record.Offset        // in the source, if Config is append-only
	KafkaSettings  record.KafkaSettings // in the source
	DeletedQueues  record.QueueNames    // the copy adds them to its own; from format 6 on

	Tombstones SourceTombstones // from format 5 on
	Gaps       record.Gaps      // in the source; from format 6 on
	AgeRaises  *AgeRaises       // the copy adds the later ones to its own; from format 6 on
	// AwaitsQueues says that the source has queues, and the copy has none. It needs format 6.
	AwaitsQueues bool
}

// SourceKeys has the offsets of the source's manifest.Compaction that a copy needs. A zero changes nothing.
type SourceKeys struct{ Clean, Horizon, Through, DoubtfulBefore, RevivedBefore record.Offset }

// SourceTombstones has the offsets of the source's machine.Keys for the tombstones of format 5. A zero changes nothing.
type SourceTombstones struct {
	NullsEnd, MinHorizon, ErasedEnd record.Offset
	KeptNullsEnd                    record.Offset // the end of manifest.Nulls.Kept; from format 6 on
}

// CopiedConsumer sets or removes a cursor or a queue of a copy.
type CopiedConsumer struct {
	SourceID uint64 // the id of its topic in the source
	Remove   bool
	Progress
	CopiedJobs
}

// MirrorChange changes the link to another cluster, or the copies of that cluster's topics.
type MirrorChange struct {
	Op        MirrorOp
	Peer      string   // uuid
	Version   uint64   // from Bind on: the index in the source's log at which the consumers were read
	NextID    uint64   // Follow: the id of the source's next topic
	Patterns  Patterns // Follow and Seal add these to the link. Promote must list all patterns of the link
	Bindings  []Binding
	Consumers []CopiedConsumer

	Restore RestoreChange // from format 5 on
	// JumpTo is for Promote, from format 6 on: the record.JumpTarget for the copies whose true end is unknown; 0: they leave no gap.
	JumpTo record.Offset
}

var restoreOps = [...]string{Follow: "begin", Clear: "delete a topic for", Promote: "finish", Abort: "abort"}

func (c *MirrorChange) String() string {
	if c.Restore.IsSet && c.Op < Bind {
		return fmt.Sprintf("%s restore %s of topic %s", restoreOps[c.Op], c.Peer, strings.Join(c.Patterns, " "))
	}
	if c.Op >= Bind {
		return fmt.Sprintf("%s cluster %s: %d topics, %d cursors and queues", mirrorOps[c.Op], c.Peer, len(c.Bindings), len(c.Consumers))
	}
	return fmt.Sprintf("%s cluster %s: topics %v", mirrorOps[c.Op], c.Peer, c.Patterns)
}

// Check returns an error unless nodes can apply the change.
func (c *MirrorChange) Check() error {
	errs := []error{identity.CheckCluster(c.Peer), c.Patterns.Check(), c.checkRestore()}
	for _, b := range c.Bindings {
		errs = append(errs, (&TopicChange{Op: Start, Name: b.Name, Config: b.Config, KafkaSettings: b.KafkaSettings, First: max(b.First, b.Lowest)}).Check())
		errs = append(errs, b.DeletedQueues.Check())
		if b.SourceID == 0 || len(b.Gaps) > MaxGaps || b.Gaps.Check(record.MaxGapEnd) != nil {
			return ErrMalformed
		}
	}
	for i := range c.Consumers {
		errs = append(errs, c.Consumers[i].check())
	}
	// The decoder refuses longer lists, so the committed entry would stop every node.
	isTooLong := c.NeedsTables() && max(len(c.Bindings), len(c.Consumers)) > MaxCopiedConsumers
	if c.Op < Follow || c.Op > LastMirrorOp || isTooLong || c.JumpTo > record.MaxGapEnd {
		return ErrMalformed
	}
	return errors.Join(errs...)
}

// ChangeMirror returns the control entry of a change that Check accepts.
func ChangeMirror(c MirrorChange) []byte {
	if c.NeedsTables() {
		return row.Append([]byte{kindControl, controlMirror, byte(c.Op) | flagIf(c.Op < Sync, opAsRow)}, &c, (*MirrorChange).fields)
	}
	le := binary.LittleEndian
	b := c.Patterns.Append(AppendU64(AppendName([]byte{kindControl, controlMirror, byte(c.Op)}, c.Peer), c.Version, c.NextID))
	b = le.AppendUint32(b, uint32(len(c.Bindings)))
	for _, t := range c.Bindings {
		b = AppendU64(AppendName(b, t.Name), t.SourceID, t.TargetID, uint64(t.First), uint64(t.Seen))
		b = AppendTopicConfig(b, t.Config)
	}
	b = le.AppendUint32(b, uint32(len(c.Consumers)))
	for _, k := range c.Consumers {
		b = k.Append(append(AppendU64(b, k.SourceID), flagIf(k.Remove, 1)))
	}
	return b
}

// decodeMirror decodes the body of an entry from ChangeMirror.
func decodeMirror(body []byte) (Control, error) {
	f := Fields{Rest: body}
	c := &MirrorChange{Op: MirrorOp(f.U8()), Peer: f.Name(), Version: f.U64(), NextID: f.U64(), Patterns: f.Patterns()}
	if c.Op >= Sync {
		return decodeMirrorRow(c.Op, body[1:])
	}
	for n := f.U32(); n > 0 && !f.Short; n-- {
		c.Bindings = append(c.Bindings, Binding{
			Name: f.Name(), SourceID: f.U64(), TargetID: f.U64(), First: record.Offset(f.U64()), Seen: record.Offset(f.U64()), Config: f.TopicConfig(),
		})
	}
	for n := f.U32(); n > 0 && !f.Short; n-- {
		c.Consumers = append(c.Consumers, CopiedConsumer{SourceID: f.U64(), Remove: f.U8() != 0, Progress: f.Progress()})
	}
	if !f.IsDone() || c.Check() != nil {
		return Control{}, fmt.Errorf("%w: change of a mirror", ErrMalformed)
	}
	return Control{Mirror: c}, nil
}

// PackUUID returns the 16 bytes of a uuid that identity.CheckCluster accepts.
func PackUUID(uuid string) (id [16]byte) {
	b, _ := hex.DecodeString(strings.ReplaceAll(uuid, "-", ""))
	copy(id[:], b)
	return id
}

// CopiedBatch is a batch of a topic in another cluster.
type CopiedBatch struct {
	Topic    string
	SourceID uint64
	record.Batch

	// Format 3 adds the following; see Batch.SourceIndex and Batch.InputID.
	SourceIndex, InputID uint64
	Done                 *record.Mark // from DecodeDone

	Frames []record.Frame // the leader sets it if the copy compresses its records

	// Format 5 adds the following.
	Transaction *record.Transaction // see record.Part.CopiedFrom
	// Outcome is from Outcome.Encode. A batch with one has only its SourceIndex and its Timestamp besides.
	Outcome []byte
}

// IsHole reports whether the batch only takes up offsets.
func (b *CopiedBatch) IsHole() bool { return len(b.Records) == 0 && b.Count > 0 && b.Done == nil }

func (b *CopiedBatch) part() record.Part {
	return record.Part{Topic: b.Topic, Count: b.Count, Records: b.Records, Frames: b.Frames, Conditional: true, Expected: b.First, Done: b.Done,
		CopiedFrom: b.Transaction}
}

func (b *CopiedBatch) call(source string) *TransactionCall {
	return &TransactionCall{Op: CopyOutcome, Time: b.Timestamp, Outcome: b.Outcome, Source: source, SourceIndex: b.SourceIndex}
}

// checkTransaction refuses a name that no outcome could have, since the records would stay open.
func (b *CopiedBatch) checkTransaction() error {
	if t := b.Transaction; t != nil && *t != (record.Transaction{}) && (t.ProducerID <= 0 || t.Opened == 0) {
		return &record.InvalidError{Field: "transaction", Why: "it lacks its producer or its number"}
	}
	return nil
}

// checkSize lets only a single record exceed MaxBatchBytes. The source has accepted it, so max.message.bytes does not apply.
func (b *CopiedBatch) checkSize() error {
	if b.Count == 1 && len(b.Records) <= record.MaxLargePart {
		return nil
	}
	return CheckBatchBytes(len(b.Records))
}

// Copy returns the data entry that appends batches from another cluster to the copies of their topics, or a
// *record.InvalidError. source is that cluster's uuid.
func Copy(source string, batches []CopiedBatch) ([]byte, error) {
	if len(batches) == 0 || identity.CheckCluster(source) != nil {
		return nil, &record.InvalidError{Field: "batches", Why: "a copy needs the uuid of its source and at least one batch"}
	}
	size := 1 + binary.MaxVarintLen32
	recordBytes := 0
	for i := range batches {
		b := &batches[i]
		if b.Outcome != nil {
			if err := b.call(source).Check(); err != nil {
				return nil, err
			}
			size += batchFixedBytes + b.call(source).Size()
			continue
		}
		if err := errors.Join(record.CheckTopic(b.Topic), b.checkSize(), b.checkTransaction()); err != nil {
			return nil, err
		}
		// The state machine trusts the count. A wrong one would shift every later offset of the copy.
		if err := record.CheckBatch(b.Records, b.Count); err != nil && !b.IsHole() {
			return nil, err
		}
		p := b.part()
		size += CopyOverhead + len(b.Topic) + p.StoredBytes()
		if p.Frames != nil || p.CopiedFrom != nil {
			size += maxExtrasBytes + frameTableSize(p.Frames)
		}
		recordBytes += len(b.Records)
	}
	if recordBytes > maxDecodedBytes { // a committed entry with more would stop every node
		return nil, &record.InvalidError{Field: "batches", Why: fmt.Sprintf("they have %d bytes, and the limit is %d; send fewer", recordBytes, maxDecodedBytes)}
	}
	data := BeginData(make([]byte, 0, size), len(batches))
	h := Batch{Producer: PackUUID(source), Copied: true, Parts: make([]record.Part, 1)}
	for _, b := range batches {
		if b.Outcome != nil {
			data = AppendTransactionCall(data, b.call(source))
			continue
		}
		h.PrincipalHash = b.SourceID
		h.Count = b.Count
		h.Timestamp = b.Timestamp
		h.FirstSeq = b.SourceIndex
		h.Creator = b.InputID
		h.Parts[0] = b.part()
		data = AppendParts(data, &h)
	}
	return data, nil
}

// SourceID returns the id that the topic of a copied batch has in the source cluster.
func (b *Batch) SourceID() uint64 { return b.PrincipalHash }
