package inspect

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/cmd/internal/consume"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// DumpOptions selects entries and their contents.
type DumpOptions struct {
	Topic    string // "": all. A bare name covers all partitions
	ByOffset bool   // From and To are offsets of Topic, not indexes of entries
	From, To uint64 // both inclusive
	Records  bool   // include the records of each batch

	stored           offline.Records
	coversPartitions bool
}

// An Entry describes an entry of the log, and a Batch one of its batches or parts.
type (
	Entry struct {
		Index   uint64   `json:"index"`
		Term    uint64   `json:"term"`
		Type    string   `json:"type"`
		Time    string   `json:"time,omitempty"`
		Commit  uint64   `json:"commit_known_index"`
		Segment string   `json:"segment"`
		Place   int64    `json:"place"`
		Bytes   int      `json:"payload_bytes"`
		CRC     string   `json:"payload_crc"`
		Says    string   `json:"says,omitempty"`
		Servers []string `json:"servers,omitempty"`
		Error   string   `json:"error,omitempty"`
		Batches []Batch  `json:"batches,omitempty"`
		Marks   []Mark   `json:"marks,omitempty"`
		// Calls are those about Kafka's transactions.
		Calls []Call `json:"calls,omitempty"`
	}
	Call struct {
		Verdict string `json:"verdict"`
		Says    string `json:"says"`
	}
	Batch struct {
		Verdict  string           `json:"verdict"`
		Topic    string           `json:"topic,omitempty"` // absent: the leader refused the part
		Position *record.Position `json:"position,omitempty"`
		Expected *record.Offset   `json:"expected_offset,omitempty"`
		If       string           `json:"if_key,omitempty"` // the condition on its first record's key, and the leader's lookup
		Hole     bool             `json:"hole,omitempty"`   // Count offsets without records
		Deletes  bool             `json:"has_tombstones,omitempty"`
		Joined   bool             `json:"joined,omitempty"`
		Offset   *record.Offset   `json:"first_offset,omitempty"` // in a duplicate, that of the batch that it repeats
		Count    uint32           `json:"count"`
		Producer string           `json:"producer,omitempty"`
		Epoch    uint32           `json:"epoch"`
		Sequence uint64           `json:"first_sequence"`
		Key      string           `json:"request_key,omitempty"`
		Time     string           `json:"time,omitempty"`
		Due      string           `json:"due,omitempty"` // of its first record
		Priority record.Priority  `json:"priority,omitempty"`
		Bytes    int              `json:"bytes"`
		Records  []Record         `json:"records,omitempty"`
	}
	// Record is a record of a Batch. Only those of an accepted batch have offsets. Any other batch is in the log too, but has
	// added nothing to its topic.
	Record struct {
		consume.RecordJSON
		HasOffset bool `json:"-"`
	}
)

// MarshalJSON leaves out the offset of a record that has none.
func (r Record) MarshalJSON() ([]byte, error) {
	if r.HasOffset {
		return json.Marshal(r.RecordJSON)
	}
	return json.Marshal(struct {
		consume.RecordJSON
		Offset *uint64 `json:"offset,omitempty"` // hides the embedded field
	}{RecordJSON: r.RecordJSON})
}

var errRangeEnd = errors.New("enough")

// resolveTopic replaces d.Topic by its stored name, and returns those of all partitions that it covers.
func (d *DumpOptions) resolveTopic() ([]string, error) {
	row, namesPartition := record.ResolveTopic(d.Topic)
	d.Topic = row
	if row == "" || namesPartition {
		return []string{row}, nil
	}
	rows := d.stored.Partitions(row)
	if d.ByOffset && len(rows) > 1 {
		return nil, apierr.Partitioned{Topic: row, Partitions: uint32(len(rows))}
	}
	d.coversPartitions = !d.ByOffset
	return rows, nil
}

func (d *DumpOptions) covers(row string) bool {
	if d.coversPartitions {
		row = record.BaseTopic(row)
	}
	return d.Topic == "" || row == d.Topic
}

// Dump calls show for each selected entry. A retained batch whose entry has left the log comes as an entry of type
// TypePacked. If Dump has met corruption, it fails after the last entry.
func (o *Node) Dump(ctx context.Context, d DumpOptions, show func(*Entry) error) (err error) {
	d.stored, err = o.Records()
	if err != nil {
		return err
	}
	rows, err := d.resolveTopic()
	if err != nil {
		return err
	}
	before := len(o.Findings())
	from := d.From
	if d.ByOffset {
		position, err := o.PositionBefore(d.Topic, record.Offset(d.From))
		if err != nil {
			return err
		}
		from = uint64(position)
	}
	if d.ByOffset || d.From <= o.Store.Log.Start.Index {
		for _, row := range rows {
			if err := d.dumpPacked(ctx, row, show); err != nil && !errors.Is(err, errRangeEnd) {
				return err
			}
		}
	}
	err = o.Entries(from, d.ByOffset, func(e *offline.Entry) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if !d.ByOffset && e.Index < d.From {
			return nil
		}
		if !d.ByOffset && e.Index > d.To {
			return errRangeEnd
		}
		shown, past := d.convertEntry(e)
		if past && d.Topic == record.DefaultTopic { // any other topic may be recreated later, and start at offset 0 again
			return errRangeEnd
		}
		if d.Topic != "" && len(shown.Batches)+len(shown.Marks) == 0 {
			return nil
		}
		return show(shown)
	})
	if err != nil && !errors.Is(err, errRangeEnd) {
		return err
	}
	if found := o.Findings()[before:]; len(found) > 0 {
		return fmt.Errorf("found corruption in %d places; logd inspect verify shows it", len(found))
	}
	return nil
}

// TypePacked is the Type of an Entry that stands for one batch in a pack. Its Segment is the index file of the run.
const TypePacked = "packed"

func (d *DumpOptions) dumpPacked(ctx context.Context, row string, show func(*Entry) error) error {
	var from record.Offset
	if d.ByOffset {
		from = record.Offset(d.From)
	}
	return d.stored.Packed(row, from, func(topic, file string, b *pack.Batch) error {
		first, last := b.Index, b.Index
		if d.ByOffset {
			first, last = uint64(b.First), uint64(b.Next()-1)
		}
		switch {
		case ctx.Err() != nil, last < d.From:
			return context.Cause(ctx)
		case first > d.To:
			return errRangeEnd
		}
		batch := offline.Batch{Records: b.Records, Verdict: offline.VerdictAccepted, FirstOffset: b.First, Topic: topic, Part: new(record.Part), Position: b.Position}
		batch.Count = b.Count
		batch.Timestamp = b.Timestamp
		return show(&Entry{Index: b.Index, Type: TypePacked, Time: cli.Timestamp(b.Timestamp), Segment: file, Bytes: len(b.Records), Batches: []Batch{d.convertBatch(&batch)}})
	})
}

// convertEntry converts an entry for the output. past is true if the entry is beyond the requested
// offsets.
func (d *DumpOptions) convertEntry(e *offline.Entry) (_ *Entry, past bool) {
	s := &Entry{
		Index: e.Index, Term: e.Term, Type: e.What, Time: cli.Timestamp(e.AppendedAt), Commit: e.Commit,
		Segment: filepath.Base(e.Segment), Place: e.Place, Bytes: len(e.Data), CRC: fmt.Sprintf("%08x", e.PayloadCRC),
		Says: e.Control, Servers: peerNames(e.Servers),
	}
	if e.Err != nil {
		s.Error = e.Err.Error()
	}
	for i := range e.Batches {
		b := &e.Batches[i]
		if !d.covers(b.Topic) {
			continue
		}
		accepted := b.Verdict == offline.VerdictAccepted
		isBefore := b.FirstOffset+record.Offset(b.Count) <= record.Offset(d.From)
		isAfter := b.FirstOffset > record.Offset(d.To)
		isInRange := accepted && !isBefore && !isAfter
		if d.ByOffset && !isInRange {
			past = past || accepted && isAfter
			continue
		}
		s.Batches = append(s.Batches, d.convertBatch(b))
	}
	for _, m := range e.Marks {
		if !d.ByOffset && d.covers(m.Topic) {
			s.Marks = append(s.Marks, dumpMark(&m.Mark, m.Verdict))
		}
	}
	for _, c := range e.Calls {
		if !d.ByOffset {
			s.Calls = append(s.Calls, Call{Verdict: c.Verdict, Says: c.Text})
		}
	}
	return s, past && len(s.Batches) == 0
}

func (d *DumpOptions) convertBatch(b *offline.Batch) Batch {
	s := Batch{
		Verdict: b.Verdict, Topic: b.Topic, Count: b.Count, Epoch: b.Epoch, Sequence: b.FirstSeq, Time: cli.Timestamp(b.Timestamp), Bytes: len(b.Records),
	}
	if b.Producer != [16]byte{} {
		s.Producer = hex.EncodeToString(b.Producer[:])
	}
	if b.Key != [16]byte{} {
		s.Key = hex.EncodeToString(b.Key[:])
	}
	if b.HasOffset() {
		s.Offset = &b.FirstOffset
	}
	if b.Verdict == offline.VerdictAccepted {
		s.Position = &b.Position
	}
	s.Joined = b.Part.Joined
	if b.Part.Conditional {
		s.Expected = &b.Part.Expected
	}
	s.If = conditionText(b.Part.If)
	s.Hole = len(b.Records) == 0 && !b.Part.Refused
	s.Deletes = record.TombstoneEnd(b.Records) > 0
	if first, _, err := record.Cut(b.Records); err == nil { // imported and mirrored parts have it only in their records
		due, _ := record.CutDue(first)
		due, s.Priority = due.Split()
		s.Due = dueText(due)
	}
	if !d.Records {
		return s
	}
	// The batch's own bytes may still have records that were erased since.
	rest := d.stored.Visible(b)
	for i := range uint64(b.Count) {
		rec, after, err := record.Cut(rest)
		if err != nil {
			break
		}
		var r logv1.Record
		if proto.Unmarshal(rec, &r) != nil {
			r.Value = rec
		}
		r.Tombstone = record.IsTombstone(rec)
		isAccepted := b.Verdict == offline.VerdictAccepted
		if isAccepted {
			r.Offset = uint64(b.FirstOffset) + i
		}
		s.Records = append(s.Records, Record{consume.NewRecordJSON(&r), isAccepted})
		rest = after
	}
	return s
}

func conditionText(c *record.KeyCondition) string {
	if c == nil {
		return ""
	}
	expected, found := "absent", "absent"
	switch c.Expect {
	case record.ExpectOffset:
		expected = fmt.Sprint("at ", c.Offset)
	case record.ExpectPresent:
		expected = "present"
	default:
	}
	if c.PartitionID != 0 {
		expected += fmt.Sprint(" of topic id ", c.PartitionID)
	}
	if c.Found.Exists && c.Found.PartitionID != 0 {
		found = fmt.Sprint("at ", c.Found.Offset, " of topic id ", c.Found.PartitionID)
	} else if c.Found.Exists {
		found = fmt.Sprint("at ", c.Found.Offset)
	} else if c.Found.TopicID == 0 {
		found = "failed"
	}
	return fmt.Sprintf("%s (lookup: %s)", expected, found)
}

// Mark is the output form of a mark: the part of an entry that updates the progress of a cursor or a queue.
type Mark struct {
	Verdict string        `json:"verdict"`
	Action  string        `json:"action"`
	Topic   string        `json:"topic"`
	Name    string        `json:"name"`
	Kind    string        `json:"kind"`
	Offset  record.Offset `json:"offset"`
	Attempt uint8         `json:"attempt,omitempty"`
	Due     string        `json:"due,omitempty"`
	Lease   uint64        `json:"lease,omitempty"` // its number
	Seconds float64       `json:"lease_seconds,omitempty"`
	Expired bool          `json:"lease_expired,omitempty"`
	Reason  string        `json:"reason,omitempty"` // a worker's text
}

var markActions = [record.LastAction + 1]string{
	record.Done: "finish", record.Retry: "retry", record.GiveUp: "give up", record.Skip: "skip below",
	record.Lease: "lease", record.Adopt: "adopt the lease of", record.Block: "block", record.Delay: "delay", record.Extend: "extend",
	record.Release: "release", record.Fail: "retry", record.Bury: "give up", record.Cancel: "cancel", record.Redrive: "redrive",
	record.Purge: "purge below", record.Forget: "forget dead jobs with letters below", record.Tick: "tick",
	record.Yield: "yield jobs below", record.Report: "report yielded jobs:",
}

func dumpMark(m *record.Mark, verdict string) Mark {
	d := Mark{
		Verdict: verdict, Action: markActions[m.Action], Topic: m.Topic, Name: m.Name, Kind: m.Kind(), Offset: m.Offset, Attempt: m.Attempt,
		Lease: m.Term, Seconds: float64(m.Duration) / 1000, Expired: m.Expired, Reason: m.Reason,
	}
	switch m.Action {
	case record.Delay, record.Release, record.Fail, record.Redrive:
		d.Due = dueText(m.Time)
	default:
		d.Due = dueText(1000 * record.Millis(m.Due))
	}
	if !m.Queue {
		d.Action = "commit below"
	}
	return d
}

func dueText(due record.Millis) string { return cli.Timestamp(int64(due) * int64(time.Millisecond)) }
