package commitlog_test

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/compressed"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/commitlog"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// heads links batches as a state machine does.
type heads map[uint64]commitlog.Chain

// link makes b, which has these records, the newest batch of the topic.
func (h heads) link(b *commitlog.Applied, topic uint64, records []byte) {
	c := h[topic]
	b.Link = commitlog.Link{Topic: topic, Offset: c.Next, Previous: c.End, Bytes: c.Bytes, CRC: crc32.Checksum(records, castagnoli)}
	h[topic] = commitlog.Chain{Topic: topic, End: end(*b), Next: c.Next + uint64(b.Count), Bytes: c.Bytes + uint64(b.Size())}
}

func end(b commitlog.Applied) uint64 { return b.FirstOffset + uint64(b.Count) }

// topicLog is a log with topics, together with the lists of its expected entries and batches.
type topicLog struct {
	*commitlog.Log
	t             *testing.T
	options       commitlog.Options
	random        *rand.Rand
	maxBatchBytes int
	compresses    bool // half of the linked batches are frames
	entries       []commitlog.Entry
	batches       []commitlog.Applied
	heads         heads
	next          uint64
}

func newTopicLog(t *testing.T, o commitlog.Options, seed uint64) *topicLog {
	return &topicLog{Log: open(t, o), t: t, options: o, random: rand.New(rand.NewPCG(seed, 1)), maxBatchBytes: 24,
		heads: heads{1: {Topic: 1, Next: 7, Bytes: 70}}}
}

// compose adds an entry with one batch per topic to the expected lists, but not to the log. A batch of topic 0 is not
// linked.
func (l *topicLog) compose(topics ...uint64) (commitlog.Entry, []commitlog.Applied) {
	e := commitlog.Entry{Index: uint64(len(l.entries) + 1), Term: 1, Data: []byte("head")}
	for _, topic := range topics {
		b := commitlog.Applied{FirstOffset: l.next, Count: 1 + l.random.Uint32N(3), Index: e.Index,
			Pos: uint32(len(e.Data)), Len: uint32(1 + l.random.IntN(l.maxBatchBytes)), Timestamp: int64(e.Index)}
		for range b.Len {
			e.Data = append(e.Data, byte(l.random.Uint32()))
		}
		if l.compresses && topic != 0 && l.random.IntN(2) == 0 {
			records := bytes.Repeat(e.Data[b.Pos:], 1+l.random.IntN(4))
			e.Data = compressed.Append(e.Data[:b.Pos], records)
			b.Len, b.Decoded = uint32(len(e.Data))-b.Pos, uint32(len(records))
		}
		if topic != 0 {
			l.heads.link(&b, topic, e.Data[b.Pos:])
		}
		l.batches, l.next = append(l.batches, b), end(b)
	}
	l.entries = append(l.entries, e)
	return e, l.batches[len(l.batches)-len(topics):]
}

// write appends and publishes an entry with a batch for each topic.
func (l *topicLog) write(topics ...uint64) {
	e, bs := l.compose(topics...)
	require.NoError(l.t, l.Append([]commitlog.Entry{e}))
	require.NoError(l.t, l.Publish(bs))
}

// randomTopics returns up to four of five topics. Topic 1 is busy and topic 5 is rare.
func (l *topicLog) randomTopics() (topics []uint64) {
	for range 1 + l.random.IntN(4) {
		topics = append(topics, 1+min(l.random.Uint64N(5), l.random.Uint64N(5)))
	}
	return topics
}

func (l *topicLog) reopen() {
	require.NoError(l.t, l.Close())
	l.Log = open(l.t, l.options)
}

// startAt returns the start of a log that begins after the entry at index.
func (l *topicLog) startAt(index uint64) commitlog.Start {
	s := commitlog.Start{Index: index, Term: 1, Offset: l.next}
	if i := slices.IndexFunc(l.batches, func(b commitlog.Applied) bool { return b.Index > index }); i >= 0 {
		s.Offset = l.batches[i].FirstOffset
	}
	return s
}

// batchesIn returns the batches that begin in [from, to).
func (l *topicLog) batchesIn(from, to uint64) []commitlog.Applied {
	return slices.DeleteFunc(slices.Clone(l.batches), func(b commitlog.Applied) bool { return b.FirstOffset < from || b.FirstOffset >= to })
}

// batchesOf returns the batches of a topic.
func (l *topicLog) batchesOf(topic uint64) []commitlog.Applied {
	return slices.DeleteFunc(slices.Clone(l.batches), func(b commitlog.Applied) bool { return b.Link.Topic != topic })
}

// asRead returns b as a reader must get it.
func (l *topicLog) asRead(b commitlog.Applied) commitlog.RecordBatch {
	records := l.entries[b.Index-1].Data[b.Pos:][:b.Len]
	if frame := records; b.Decoded != 0 {
		records = make([]byte, b.Decoded)
		require.NoError(l.t, compressed.Decode(records, frame))
	}
	return commitlog.RecordBatch{FirstOffset: b.FirstOffset, Count: b.Count, Timestamp: b.Timestamp,
		Records: records, Topic: b.Link.Topic, TopicOffset: b.Link.Offset}
}

// seek computes the expected result of SeekChain by scanning every record.
func (l *topicLog) seek(c commitlog.Chain, position uint64) (offset, bytes uint64) {
	position = max(position, c.Floor, l.Lowest())
	for _, b := range l.batchesOf(c.Topic) {
		for i := range uint64(b.Count) {
			if b.FirstOffset+i >= position {
				return b.Link.Offset + i, b.Link.Bytes
			}
		}
	}
	return c.Next, c.Bytes
}

// requireChain compares every read of c, and some seeks, with the lists.
func (l *topicLog) requireChain(c commitlog.Chain) {
	t := l.t
	lowest, _ := l.seek(c, 0)
	for _, offset := range []uint64{lowest - 1, 0, c.Next, c.Next + 1} {
		if offset < lowest || offset >= c.Next {
			_, err := l.ReadChain(c, offset, 100, nil)
			require.Equal(t, &commitlog.OutOfRangeError{Offset: offset, Lowest: lowest, Next: c.Next}, err)
		}
	}
	want := l.batchesOf(c.Topic)
	for offset := lowest; offset < c.Next; offset++ {
		for want[0].Link.Offset+uint64(want[0].Count) <= offset {
			want = want[1:]
		}
		left := l.random.IntN(5 * l.maxBatchBytes)
		got, err := l.ReadChain(c, offset, left, nil)
		require.NoError(t, err)
		require.NotEmpty(t, got)
		for i := range got {
			require.Equal(t, l.asRead(want[i]), got[i])
			left -= len(got[i].Records)
		}
		require.True(t, left >= 0 || len(got) == 1, "too many bytes")
		require.True(t, len(got) == len(want) || int(want[len(got)].Size()) > left, "the read left out a batch that fits")
	}
	for range 5 {
		position := l.random.Uint64N(l.next + 2)
		wantOffset, wantBytes := l.seek(c, position)
		offset, bytes, err := l.SeekChain(c, position)
		require.NoError(t, err)
		require.Equal(t, [2]uint64{wantOffset, wantBytes}, [2]uint64{offset, bytes})
	}
}

func (l *topicLog) scrub() {
	require.NoError(l.t, l.Scrub(l.t.Context(), 0, noPacing))
}

// requireIntact compares all topics and positions with the lists, and requires that the log reports no corruption.
func (l *topicLog) requireIntact() {
	t := l.t
	require.Equal(t, l.next, l.Visible())
	for topic := uint64(1); topic <= 5; topic++ {
		c := l.heads[topic]
		c.Topic = topic
		l.requireChain(c)
		c.Floor = l.random.Uint64N(l.next + 1)
		l.requireChain(c)
	}
	for _, b := range l.batches {
		got, err := l.BatchAt(end(b) - 1)
		if err != nil && b.FirstOffset < l.Start().Offset {
			require.ErrorAs(t, err, new(*commitlog.OutOfRangeError))
			continue
		}
		require.NoError(t, err)
		require.Equal(t, b, got)
		if end(b) > l.Lowest() {
			read, err := l.Read(end(b)-1, 1)
			require.NoError(t, err)
			require.Equal(t, l.asRead(b), read[0])
		}
	}
	_, err := l.BatchAt(l.next)
	require.ErrorAs(t, err, new(*commitlog.OutOfRangeError))
	l.scrub()
	require.Empty(t, l.DamagedOffsets())
	require.Empty(t, l.Damage())
}

func TestTopicsAgreeWithTheirModel(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	for seed := range uint64(30) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			o := smallOptions(memfs.New())
			o.OffsetBatches = 1 + int(seed%4)*5
			l := newTopicLog(t, o, seed)
			l.compresses = seed%3 == 1
			if seed%5 == 0 {
				l.maxBatchBytes, l.options.SegmentBytes = 4000, 128<<10
				l.reopen()
			}
			for range l.random.IntN(9) {
				l.write(0)
			}
			l.write(0, 2)
			for step := range 120 {
				l.step()
				if step%20 == 19 {
					l.requireIntact()
				}
			}
			l.reopen()
			require.Empty(t, l.findings())
		})
	}
}

// step does one random thing to the log.
func (l *topicLog) step() {
	t := l.t
	start := l.startAt(l.Start().Index + l.random.Uint64N(l.Last()-l.Start().Index+1))
	switch n := l.random.IntN(100); {
	case n < 6:
		l.reopen()
		require.Equal(t, l.next, l.Visible())
	case n < 12:
		require.NoError(t, l.Rewind(start.Offset))
		require.NoError(t, l.Publish(l.batches))
	case n < 15:
		require.NoError(t, l.SetStart(start))
	case n < 18:
		_, err := l.Sweep()
		require.NoError(t, err)
	case n < 20:
		l.SetLowest(l.random.Uint64N(l.next))
	case n < 21:
		e, _ := l.compose(l.randomTopics()...) // this node never gets it
		require.NoError(t, l.Reset(l.startAt(e.Index)))
	default:
		l.write(l.randomTopics()...)
	}
}
