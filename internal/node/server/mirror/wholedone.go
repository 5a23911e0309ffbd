package mirror

import (
	"errors"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

// The done of a topic token lists only the partitions that lagged in this cluster. In the target, more may lag: plain commits reach
// it only with the next snapshot. So the stream lists every partition that has moved since it last sent that cursor's done (R13).

// maxSentPartitions is for how many partitions of cursors a stream remembers what it has sent. Sending one again does no harm.
const maxSentPartitions = 1 << 18

// sentCursors is what one stream has told the target of the cursors that have used topic tokens.
type sentCursors struct {
	byName     map[wholeCursor]*sentCursor
	partitions int // in all of them
}

type wholeCursor struct {
	topicID uint64 // of partition 0
	name    string
}

type sentCursor struct {
	through record.Position // of the last done
	// movesAfter has, by the id of a partition, the position up to which the offset that was sent last stays right.
	movesAfter map[uint64]record.Position
}

// before returns the state of a cursor before a done with that position. After a rewind, the stream begins anew.
func (s *sentCursors) before(name wholeCursor, through record.Position) *sentCursor {
	if s.byName == nil || s.partitions >= maxSentPartitions {
		*s = sentCursors{byName: map[wholeCursor]*sentCursor{}}
	}
	c := s.byName[name]
	if c == nil || through <= c.through {
		c = &sentCursor{movesAfter: map[uint64]record.Position{}}
		s.byName[name] = c
	}
	c.through = through
	return c
}

// complete sets done.Others. inputID is the id of the partition that done names.
func (s *sentCursors) complete(topics *catalog.Catalog, done *record.Mark, inputID uint64) error {
	partitions, err := topics.Rows(record.BaseTopic(done.Topic))
	if errors.Is(err, catalog.ErrNotFound) {
		return nil
	}
	if err != nil || partitions[0].ID > inputID { // the topic was deleted and created again
		return err
	}
	offsets := map[string]record.Offset{}
	for other := range done.OtherMarks() {
		offsets[other.Topic] = other.Offset
	}
	sent := s.before(wholeCursor{partitions[0].ID, done.Name}, done.Through)
	var others []byte
	for i := range partitions {
		t := &partitions[i]
		movesAfter, wasSent := sent.movesAfter[t.ID]
		if t.ID == inputID {
			continue
		}
		if !wasSent {
			s.partitions++
		}
		if !wasSent || done.Through > movesAfter {
			offset, next, err := finishedBelow(topics, t, done.Through)
			if err != nil {
				return err
			}
			sent.movesAfter[t.ID] = next
			if _, isListed := offsets[t.Name]; !isListed && offset != nil {
				offsets[t.Name] = *offset
			}
		}
		if offset, isListed := offsets[t.Name]; isListed {
			others = done.AppendOther(others, &record.Mark{Consumer: record.Consumer{Topic: t.Name}, Epoch: done.Epoch, Offset: offset})
		}
	}
	done.Others = record.Others(others)
	return nil
}

// finishedBelow returns the offset of a cursor that has finished the records of t below a position, and where its next record lies.
// The offset is nil if retention or compaction has since removed the record before it. That may have been an unread one, which the
// copy still has.
func finishedBelow(topics *catalog.Catalog, t *catalog.Topic, position record.Position) (_ *record.Offset, next record.Position, _ error) {
	offset, err := topics.Records.OffsetFrom(*t, position)
	next = t.Position
	if err == nil && offset < t.Next {
		next, _, err = topics.Records.Locate(*t, offset)
	}
	var holeEnd record.Offset
	if err == nil && offset > 0 {
		_, holeEnd, err = topics.Records.Probe(*t, offset-1)
	}
	if errors.As(err, new(*commitlog.OutOfRangeError)) || err == nil && holeEnd > 0 && t.HasKeys() {
		return nil, next, nil
	}
	return &offset, next, err
}
