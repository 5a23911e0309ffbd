package entry

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// From format 5 on, a batch with flagMarks may have one call about a transaction in place of its marks:
//
//	call     4 | length of the outcome u32 | outcome | the message of TransactionCall.fields
//	outcome  nothing, or a batch with one record, whose value is the message of Outcome.fields
//
// The outcome has the layout of records because the offset index points at it, as it does at those of a part.
const (
	transactionMark = 4
	outcomeAt       = 1 + 4

	// These bound the encodings, without their texts.
	callFixedBytes      = 192
	partitionFixedBytes = 8
)

// TransactionOp is the kind of a TransactionCall.
type TransactionOp uint8

// The calls of a producer. Kafka's protocol has a request for each.
const (
	InitProducer  TransactionOp = iota + 1 // gives the id a new epoch, and aborts what is open
	AddPartitions                          // opens the transaction, and enrols its Partitions, if any
	AddOffsets                             // stores Offsets, which take effect with the commit
	CommitTransaction
	AbortTransaction

	// The cluster itself makes the following ones.

	ExpireTransaction // aborts the transaction of the Outcome, after its timeout or for an operator
	CopyOutcome       // applies the Outcome of a mirror's source to the copies
	PurgeAborted      // asks for a purge, after which the cluster forgets the aborted records
)

var transactionOps = [...]string{
	InitProducer: "begin an epoch", AddPartitions: "add partitions", AddOffsets: "add offsets", CommitTransaction: "commit",
	AbortTransaction: "abort", ExpireTransaction: "expire", CopyOutcome: "copy an outcome", PurgeAborted: "purge aborted records",
}

func (op TransactionOp) String() string { return transactionOps[op] }

// Producer is a Kafka producer in one epoch. The cluster gives out no id 0, so the zero value stands for none.
type Producer struct {
	ID    int64
	Epoch uint16
}

// Fields is the stored form of a producer.
func (p *Producer) Fields(c *row.Codec) {
	row.Int(c, 1, &p.ID)
	row.Int(c, 2, &p.Epoch)
}

// TransactionFields is the stored form of a transaction's name.
func TransactionFields(t *record.Transaction, c *row.Codec) {
	row.Int(c, 1, &t.ProducerID)
	row.Int(c, 2, &t.Opened)
}

// TransactionCall changes the transaction of one transactional id.
type TransactionCall struct {
	Op       TransactionOp
	ID       string   // the transactional id. The cluster's own calls have none
	Producer Producer // as the client has named it. InitProducer may have none
	Ticket   uint64   // the last one that the client's connection has got for this kind of call
	Owner    uint64   // the hash of the client's name, against whose shares the rows count
	Time     int64    // the leader's clock, unix ns

	Timeout    time.Duration // InitProducer
	Partitions []string      // AddPartitions; from record.RowName
	Offsets    *GroupCommit  // AddOffsets

	// Outcome is from Outcome.Encode, if the call ends a transaction. The state machine refuses one that is outdated.
	Outcome []byte

	// CopyOutcome has the uuid of the source cluster, and the index of the outcome's entry there.
	Source      string
	SourceIndex uint64
}

func (t *TransactionCall) fields(c *row.Codec) {
	row.Int(c, 1, &t.Op)
	c.String(2, &t.ID)
	row.Message(c, 3, &t.Producer, (*Producer).Fields)
	row.Int(c, 4, &t.Ticket)
	row.Int(c, 5, &t.Owner)
	row.Int(c, 6, &t.Time)
	row.Int(c, 7, &t.Timeout)
	row.List(c, 8, &t.Partitions, record.MaxTransactionPartitions, func(name *string, c *row.Codec) { c.String(1, name) })
	row.Optional(c, 9, &t.Offsets, (*GroupCommit).fields)
	c.String(10, &t.Source)
	row.Int(c, 11, &t.SourceIndex)
}

func (t *TransactionCall) String() string {
	if t.ID == "" {
		return t.Op.String()
	}
	return fmt.Sprintf("transactional id %q: %s", t.ID, t.Op)
}

// Size returns an upper bound on the bytes that t takes in an entry.
func (t *TransactionCall) Size() int {
	size := callFixedBytes + len(t.ID) + len(t.Outcome)
	for _, name := range t.Partitions {
		size += partitionFixedBytes + len(name)
	}
	if t.Offsets != nil {
		size += t.Offsets.Size()
	}
	return size
}

// Check returns a *record.InvalidError unless nodes can apply the call.
func (t *TransactionCall) Check() error {
	invalid := func(field, format string, args ...any) error {
		return &record.InvalidError{Field: field, Why: fmt.Sprintf(format, args...)}
	}
	isFromProducer := t.Op < ExpireTransaction
	needsOutcome := t.Op == ExpireTransaction || t.Op == CopyOutcome
	switch {
	case t.Op < InitProducer || t.Op > PurgeAborted, (t.Op == AddOffsets) != (t.Offsets != nil):
		return invalid("op", "the call %d is unknown, or lacks its arguments", t.Op)
	case isFromProducer && (t.ID == "" || len(t.ID) > record.MaxTransactionalID):
		return invalid("transactional_id", "it must have 1 to %d bytes, not %d", record.MaxTransactionalID, len(t.ID))
	case len(t.Partitions) > record.MaxTransactionPartitions, t.Size() > MaxBatchBytes:
		return invalid("partitions", "a call may name %d partitions in %d bytes, not %d in %d; use smaller transactions",
			record.MaxTransactionPartitions, MaxBatchBytes, len(t.Partitions), t.Size())
	case t.Op == CopyOutcome && identity.CheckCluster(t.Source) != nil:
		return invalid("source", "an outcome needs the uuid of its source")
	case t.Offsets != nil:
		return t.Offsets.Check()
	}
	if needsOutcome || len(t.Outcome) > 0 {
		if _, err := DecodeOutcome(t.Outcome); err != nil {
			return invalid("outcome", "it is malformed")
		}
	}
	return nil
}

// AppendTransactionCall appends the batch of a call that Check accepts.
func AppendTransactionCall(dst []byte, t *TransactionCall) []byte {
	dst = appendHeader(dst, &Batch{}, flagMarks, 0)
	begin := len(dst)
	dst = append(dst, transactionMark)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(t.Outcome)))
	dst = append(dst, t.Outcome...)
	dst = row.Append(dst, t, (*TransactionCall).fields)
	binary.LittleEndian.PutUint32(dst[begin-4:], uint32(len(dst)-begin))
	return dst
}

func (h *Batch) decodeTransactionCall(body []byte) error {
	h.Call = new(TransactionCall)
	f := Fields{Rest: body}
	if outcome := f.Take(int(f.U32())); len(outcome) > 0 {
		h.Call.Outcome = outcome
	}
	if f.Short || row.Read(f.Rest, h.Call, (*TransactionCall).fields) != nil || h.Call.Check() != nil {
		return fmt.Errorf("%w: call about a transaction at %d", ErrMalformed, h.Pos)
	}
	return nil
}

// OutcomePos returns where in its entry the outcome of h.Call begins.
func (h *Batch) OutcomePos() uint32 { return h.Pos + outcomeAt }

// Transaction returns the transaction of a batch's part, or the zero value. In an atomic group, only the first part has one.
func (h *Batch) Transaction(part int) record.Transaction {
	if t := h.Parts[part].CopiedFrom; t != nil {
		return *t
	}
	if k := h.Parts[part].Kafka; k != nil && k.Opened != 0 {
		return record.Transaction{ProducerID: k.ProducerID, Opened: k.Opened}
	}
	return record.Transaction{}
}

// Outcome is how a transaction has ended. The log keeps it as a record, so that the ending has a position, and mirrors find it
// in its place among the other records.
type Outcome struct {
	record.Transaction
	IsCommit bool
	Offsets  []OutcomeOffset // what a commit has stored for consumer groups
}

// OutcomeOffset is a committed offset, without its metadata.
type OutcomeOffset struct {
	Group, Topic string // as in GroupCommit
	Offset       int64
	SourceID     uint64 // in a CopyOutcome: the topic's id in the source, or 0 if the offset was for an earlier topic of that name
}

func (o *Outcome) fields(c *row.Codec) {
	row.Message(c, 1, &o.Transaction, TransactionFields)
	c.Bool(2, &o.IsCommit)
	row.List(c, 3, &o.Offsets, record.MaxCommitOffsets, func(k *OutcomeOffset, c *row.Codec) {
		c.String(1, &k.Group)
		c.String(2, &k.Topic)
		row.Int(c, 3, &k.Offset)
		row.Int(c, 4, &k.SourceID)
	})
}

// Encode returns o as a batch with one record.
func (o *Outcome) Encode() []byte {
	rec := protowire.AppendTag(nil, record.FieldValue, protowire.BytesType)
	rec = protowire.AppendBytes(rec, row.Append(nil, o, (*Outcome).fields))
	return record.AppendToBatch(nil, rec)
}

// DecodeOutcome reads the result of Encode.
func DecodeOutcome(records []byte) (Outcome, error) {
	var o Outcome
	rec, _, err := record.Cut(records)
	_, _, tagBytes := protowire.ConsumeTag(rec)
	message, _ := protowire.ConsumeBytes(rec[max(tagBytes, 0):])
	if err != nil || row.Read(message, &o, (*Outcome).fields) != nil {
		return Outcome{}, fmt.Errorf("%w: outcome of a transaction", ErrMalformed)
	}
	hasBadGroup := slices.ContainsFunc(o.Offsets, func(k OutcomeOffset) bool { return record.CheckCursor(k.Group) != nil })
	// The comparison also checks the record's tag, and that nothing follows it.
	if o.ProducerID <= 0 || o.Opened == 0 || hasBadGroup || !slices.Equal(o.Encode(), records) {
		return Outcome{}, fmt.Errorf("%w: outcome of a transaction", ErrMalformed)
	}
	return o, nil
}
