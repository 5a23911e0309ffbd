package machine

import (
	"hash/crc32"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

const (
	// outcomeDays is how many whole days the cluster keeps an outcome, for a mirror that has stopped within its transaction.
	outcomeDays = 7
	// recentDays is the age up to which a mirror gets committed records as part of their transaction. It then has four days to
	// reach the outcome.
	recentDays = 3
)

// Outcomes describes the outcomes of transactions. The log and the packs store them like the records of a topic with the id
// record.OutcomesTopicID. There is no such topic, so no list, quota, backup or reader has to leave it out.
type Outcomes struct {
	Next          record.Offset
	PositionAfter record.Position
	Bytes         uint64
	LastIndex     uint64 // of the entry with the newest one

	day       int64                            // of the newest one, since 1970
	dayBegins [outcomeDays + 1]record.Position // no outcome of that day, the day before and so on lies below these
}

func (o *Outcomes) fields(c *row.Codec) {
	row.Int(c, 1, &o.Next)
	row.Int(c, 2, &o.PositionAfter)
	row.Int(c, 3, &o.Bytes)
	row.Int(c, 4, &o.LastIndex)
	row.Int(c, 5, &o.day)
	for i := range o.dayBegins {
		row.Int(c, protowire.Number(10+i), &o.dayBegins[i])
	}
}

// Floor returns the position below which outcomes count as deleted. It rises only with a new outcome, so an idle cluster
// keeps those of its last week.
func (o *Outcomes) Floor() record.Position { return o.dayBegins[outcomeDays] }

// RecentFrom returns the position from which a mirror gets committed records as part of their transaction.
func (o *Outcomes) RecentFrom() record.Position { return o.dayBegins[recentDays] }

// advance begins the days up to a time. A clock that goes back only makes the current day longer.
func (o *Outcomes) advance(unixNano int64) {
	day := unixNano / int64(24*time.Hour)
	for range min(day-o.day, outcomeDays+1) {
		copy(o.dayBegins[1:], o.dayBegins[:])
		o.dayBegins[0] = max(o.dayBegins[1], o.PositionAfter)
	}
	o.day = max(o.day, day)
}

// forget drops all outcomes below a position.
func (o *Outcomes) forget(position record.Position) {
	for i := range o.dayBegins {
		o.dayBegins[i] = position
	}
}

// appendOutcome gives the outcome of a batch the next position.
func (m *Machine) appendOutcome(b *entry.Batch, result *Result) {
	o := &m.topics.Outcomes
	stored := b.Call.Outcome
	result.Accepted = append(result.Accepted, commitlog.Applied{
		FirstOffset: uint64(m.Next), Count: 1, Index: m.Applied, Pos: b.OutcomePos(), Len: uint32(len(stored)), Timestamp: b.Call.Time,
		Link: commitlog.Link{
			Topic: record.OutcomesTopicID, Offset: uint64(o.Next), Previous: uint64(o.PositionAfter), Bytes: o.Bytes,
			CRC: crc32.Checksum(stored, castagnoli),
		},
	})
	m.passOutcome(len(stored), b.Call.Time)
}

// passOutcome counts an outcome of that size at the next position.
func (m *Machine) passOutcome(size int, unixNano int64) {
	o := &m.topics.Outcomes
	o.advance(unixNano)
	m.Next++
	o.Next++
	o.PositionAfter = m.Next
	o.Bytes += uint64(size)
	o.LastIndex = m.Applied
}
