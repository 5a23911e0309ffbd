package entry

import (
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/replica/state/row"
)

// The control entries that put limits in force. The first of each type switches the cluster to its format.
//
//	format 2      type 5 | max u32 | per minute u32 | no create u8
//	from format 3 type 10 | format u8 | the message of Control.formatFields
const (
	controlLimits = 5
	controlFormat = 10
)

// The formats of entries and checkpoints.
const (
	FormatLog      = 1 // one unnamed log
	FormatTopics   = 2 // topics, cursors and queues, in 1.8 MB of state
	FormatTables   = 3 // state in tables, with limits that are counts
	FormatExtended = 4 // the layouts of format 3, with the fields of needs.go and further rules
	Format5        = 5 // the same layouts again, with more such fields and rules
	Format6        = 6 // as format 5, but the null values of formats 3 and 4 can stay values
	Format7        = 7 // as format 6

	NewestFormat = Format7
)

// Limits bound the replicated state.
type Limits struct {
	Max       uint32 // named topics
	PerMinute uint32 // topics that all clients together create; those of administrators do not count
	NoCreate  bool   // only administrators create topics

	// Format 2 has none of the following.
	Cursors, Queues uint32
	Share           Counts // what one principal may create
	RequestIDs      uint32 // how many request ids the cluster keeps for RequestIDAge; it keeps the newest 65,536 in any case
	RequestIDAge    time.Duration
	Jobs            uint32 // rows of all queues; see jobs.Quota
}

// Counts are numbers of named topics, cursors and queues.
type Counts struct{ Topics, Cursors, Queues uint32 }

// InFormat returns those limits that the format stores.
func (l Limits) InFormat(format int) Limits {
	if format == FormatLog {
		return Limits{}
	}
	if format < FormatTables {
		return Limits{Max: l.Max, PerMinute: l.PerMinute, NoCreate: l.NoCreate}
	}
	return l
}

// Fields is the stored form of the limits in format 3.
func (l *Limits) Fields(c *row.Codec) {
	row.Int(c, 1, &l.Max)
	row.Int(c, 2, &l.PerMinute)
	c.Bool(3, &l.NoCreate)
	row.Int(c, 4, &l.Cursors)
	row.Int(c, 5, &l.Queues)
	row.Int(c, 6, &l.Share.Topics)
	row.Int(c, 7, &l.Share.Cursors)
	row.Int(c, 8, &l.Share.Queues)
	row.Int(c, 9, &l.RequestIDs)
	row.Int(c, 10, &l.RequestIDAge)
	row.Int(c, 11, &l.Jobs)
}

// SetFormat returns the control entry that raises the cluster's format, if it is lower, and puts limits in force.
// The entry has no effect in a cluster with a higher format.
func SetFormat(format int, l Limits) []byte {
	if format < FormatTables {
		return SetLimits(l)
	}
	return row.Append([]byte{kindControl, controlFormat, byte(format)}, &l, (*Limits).Fields)
}

// SwitchFormat is SetFormat for a cluster with a history. Format 5 needs the time, since it cannot date the earlier erasures.
func SwitchFormat(format int, l Limits, now int64) []byte {
	if format < Format5 {
		return SetFormat(format, l)
	}
	return row.Append([]byte{kindControl, controlFormat, byte(format)}, &Control{Limits: &l, SwitchedAt: now}, (*Control).formatFields)
}

func (c *Control) formatFields(codec *row.Codec) {
	c.Limits.Fields(codec)
	row.Int(codec, 30, &c.SwitchedAt)
}

func decodeFormat(body []byte) (Control, error) {
	f := Fields{Rest: body}
	c := Control{Format: int(f.U8()), Limits: new(Limits)}
	err := row.Read(f.Rest, &c, (*Control).formatFields)
	switch {
	case c.Format > NewestFormat:
		// This comes first: the limits of a newer format may not parse, and must not be reported as corruption.
		return Control{}, &unknownKindError{fmt.Sprintf("switch to format %d", c.Format)}
	case c.Format < FormatTables, err != nil, c.Format < Format5 && c.SwitchedAt != 0:
		return Control{}, fmt.Errorf("%w: limits", ErrMalformed)
	}
	return c, nil
}
