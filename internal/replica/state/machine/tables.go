package machine

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/replica/state/table"
	"github.com/logd-io/logd/internal/wire/record"
)

// section declares a table of format 3. Checkpoints, the fingerprint and Tables follow from it.
type section struct {
	number uint8
	name   string
	rows   interface {
		Len() int
		Sum() uint64
		Snapshot() table.Rows
	}
	load func(row []byte) error // adds and checks a row of a checkpoint; earlier sections are complete
}

// sections returns the tables, by number. Topics must be enabled.
func (m *Machine) sections() []section {
	return slices.Concat(m.topicSections(), m.topics.groupSections(), m.topics.transactionSections(), m.topics.erasureSections(), m.topics.endSections())
}

func (s *topics) endSections() []section {
	if s.Format < entry.Format6 {
		return nil
	}
	check := func(e *formerEnd) error { return record.CheckTopic(e.name) }
	return []section{{40, "former_ends", s.formerEnds, loader(s.formerEnds, check)}}
}

func (m *Machine) topicSections() []section {
	s := m.topics
	return []section{
		{10, "topics", s.byID, loader(s.byID, func(t *Topic) error { return s.restoreTopic(t, m.Next) })},
		{11, "consumers", s.consumers, loader(s.consumers, s.restoreConsumer)},
		{12, "request_ids", s.requestIDs, s.requestIDs.Loader()},
		{13, "jobs", jobSection{s}, jobSection{s}.loader()},
		s.runSection(14),
		newListSection(15, "erasures", &s.packs.Erasures, (*manifest.Erasure).Fields),
		{16, "kafka_producers", m.kafkaProducers, loader(m.kafkaProducers.Table, m.kafkaProducers.restore)},
	}
}

// Tables yields the name and the number of rows of each table.
func (m *Machine) Tables(yield func(name string, rows int) bool) {
	if m.topics == nil {
		return
	}
	for _, s := range m.sections() {
		if !yield(s.name, s.rows.Len()) {
			return
		}
	}
}

func loader[K, R any](t table.Table[K, R], restore func(*R) error) func([]byte) error {
	return func(b []byte) error {
		r, err := t.Load(b)
		if err != nil {
			return err
		}
		return restore(r)
	}
}

var topicSchema = &table.Schema[uint64, Topic]{
	Key:     func(t *Topic) uint64 { return t.ID },
	Compare: cmp.Compare[uint64],
	Fields: func(t *Topic, c *row.Codec) {
		row.Int(c, 1, &t.ID)
		c.String(2, &t.Name)
		row.Int(c, 3, &t.Next)
		row.Int(c, 4, &t.PositionAfter)
		row.Int(c, 5, &t.Floor)
		row.Int(c, 6, &t.Bytes)
		row.Int(c, 7, &t.LastWrite)
		row.Message(c, 8, &t.Config, entry.TopicConfigFields)
		row.Int(c, 9, &t.Creator)
		row.Message(c, 10, &t.Origin, (*Origin).fields)
		row.Int(c, 11, &t.LastDue)
		row.Message(c, 12, &t.Pins, (*Pins).fields)
		c.Bool(13, &t.IsFull)
		row.Message(c, 14, &t.Keys, (*Keys).fields)
		row.Int(c, 15, &t.AppendOnlyFrom)
		c.String(16, (*string)(&t.KafkaSettings))
		row.Int(c, 17, &t.LargestPart)
		c.Bool(37, &t.HasReportedStart)
		c.String(30, (*string)(&t.DeletedQueues))
		row.Message(c, 18, &t.Transactions, (*PartitionTransactions).fields)
		row.Message(c, 27, &t.Erasures, (*TopicErasures).fields)
		row.Optional(c, 28, &t.AgeRaises, (*entry.AgeRaises).Fields)
		row.Optional(c, 40, &t.Past, (*Past).fields)
		row.Message(c, 44, &t.Unclaimed, (*Unclaimed).fields)
		c.Bool(45, &t.InheritsAge)
	},
}

func (u *Unclaimed) fields(c *row.Codec) {
	row.Int(c, 1, &u.From)
	row.Int(c, 2, &u.To)
}

func (o *Origin) fields(c *row.Codec) {
	row.Int(c, 1, &o.ID)
	row.Int(c, 2, &o.Seen)
	row.Int(c, 3, &o.Until)
	row.Message(c, 4, &o.Config, entry.TopicConfigFields)
	row.Int(c, 5, &o.Link)
	c.Bool(6, &o.Promoted)
	row.Int(c, 7, &o.FirstEnd)
	row.Int(c, 8, &o.Lowest)
	row.Int(c, 9, &o.Clean)
	row.Int(c, 10, &o.Through)
	c.Bool(20, &o.AwaitsQueues)
}

// restoreTopic checks and indexes a topic from a checkpoint of a log that ends at next.
func (s *topics) restoreTopic(t *Topic, next record.Position) error {
	hasNewName := record.CheckTopic(t.Name) == nil && s.ids[t.Name] == 0
	fitsLog := t.ID != 0 && t.ID < s.NextID && t.PositionAfter <= next && t.Past.fits(t.Next)
	lacksLink := t.Origin.ID != 0 && t.Origin.Link >= uint32(len(s.links))
	if !hasNewName || !fitsLog || lacksLink {
		return fmt.Errorf("topic %.140q", t.Name)
	}
	s.index(t)
	return nil
}

var consumerSchema = &table.Schema[record.Consumer, Consumer]{
	Key:     func(c *Consumer) record.Consumer { return c.Consumer },
	Compare: record.Consumer.Compare,
	Fields: func(k *Consumer, c *row.Codec) {
		k.RowFields(c)
		row.Int(c, 10, &k.Epoch)
		row.Int(c, 11, &k.Creator)
		row.Int(c, 12, &k.Term)
		row.Int(c, 13, &k.LeasedUntil)
		row.Int(c, 14, &k.WindowEnd)
		row.Int(c, 15, &k.BacklogEnd)
		row.Int(c, 16, &k.OldHolesEnd)
		row.Message(c, 20, &k.Run, (*entry.Run).Fields)
		c.Bool(21, &k.MayRepeat)
		c.Bool(22, &k.IsOfReader)
		row.Int(c, 23, &k.LeasedAt)
		row.Int(c, 24, &k.Unreported)
		c.Bool(25, &k.IsUndone)
	},
}

// restoreConsumer checks and counts a consumer from a checkpoint.
func (s *topics) restoreConsumer(c *Consumer) error {
	if t := s.byName(c.Topic); c.Check() != nil || t == nil || c.Next > t.Next {
		return fmt.Errorf("%.300s", c.Consumer)
	}
	if c.Queue && s.Format >= entry.FormatTables {
		c.Jobs = jobs.New(c.Next)
	}
	s.indexConsumer(c)
	return nil
}

// fields is the row with all that is too small for a table.
func (s *topics) fields(c *row.Codec) {
	row.Message(c, 1, &s.Limits, (*entry.Limits).Fields)
	row.Int(c, 2, &s.Split)
	row.Int(c, 3, &s.SplitBytes)
	row.Int(c, 4, &s.NextID)
	row.Int(c, 5, &s.Changes)
	row.Int(c, 6, &s.minute)
	row.Int(c, 7, &s.created)
	row.List(c, 8, &s.deleted, maxDeleted, func(d *deletion, c *row.Codec) {
		c.String(1, &d.name)
		row.Int(c, 2, &d.time)
	})
	row.Message(c, 9, &s.packs.Head, (*manifest.Head).Fields)
	row.Int(c, 10, &s.changed)
	row.Message(c, 11, &s.Outcomes, (*Outcomes).fields)
	row.Int(c, 12, &s.erased.forgottenUntil)
	row.Int(c, 40, &s.Jumps)
	c.Bool(41, &s.owesJump)
	row.Int(c, 42, &s.lost.next)
	row.Int(c, 43, &s.lost.index)
	row.Message(c, 44, &s.Pause, (*entry.Pause).Fields)
}

func (l *Link) fields(c *row.Codec) {
	c.String(1, &l.Peer)
	row.Int(c, 2, &l.State)
	row.Int(c, 3, &l.NextID)
	row.Int(c, 4, &l.Version)
	row.List(c, 5, &l.Patterns, entry.MaxPatterns, func(p *string, c *row.Codec) { c.String(1, p) })
	row.Int(c, 6, &l.Reached)
	c.Bool(7, &l.IsExact)
	c.Bool(8, &l.IsRestore)
}

// restoreLink checks and adds a link from a checkpoint.
func (s *topics) restoreLink(l Link) error {
	isState := entry.Follow <= l.State && l.State <= entry.Unseal
	if identity.CheckCluster(l.Peer) != nil || !isState || l.Patterns.Check() != nil || l.IsRestore && len(l.Patterns) != 1 {
		return fmt.Errorf("link to %.40q", l.Peer)
	}
	l.peerID = entry.PackUUID(l.Peer)
	s.links = append(s.links, l)
	s.charge(0, usage{bytes: l.size()})
	return nil
}
