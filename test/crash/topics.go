package main

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"

	"github.com/logd-io/logd/pkg/commitlog"
)

const (
	topics        = 5
	topicLifetime = 5 // a topic with an even number is deleted after this many entries
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func batchEnd(b commitlog.Applied) uint64 { return b.FirstOffset + uint64(b.Count) }

// idOf returns the id that the topic with the given number has at an entry index. A topic that is deleted and created
// again gets a new id, and the batches with the old id stay in the log.
func idOf(number, index uint64) uint64 {
	if number%2 == 1 {
		return number
	}
	return number + (index+number)/topicLifetime*topics
}

// ids returns the topics that a reader may ask for, the deleted ones too.
func (m *model) ids() (ids []uint64) {
	for id := range uint64(topics) {
		ids = append(ids, id+1)
	}
	for _, b := range m.batches {
		if b.Link.Topic > topics && !slices.Contains(ids, b.Link.Topic) {
			ids = append(ids, b.Link.Topic)
		}
	}
	return ids
}

// chain returns the head of a topic, as a state machine has it.
func (m *model) chain(topic uint64) commitlog.Chain {
	for _, b := range slices.Backward(m.batches) {
		if b.Link.Topic == topic {
			return commitlog.Chain{Topic: topic, End: batchEnd(b), Next: b.Link.Offset + uint64(b.Count), Bytes: b.Link.Bytes + uint64(b.Size())}
		}
	}
	if topic > topics {
		return commitlog.Chain{Topic: topic}
	}
	return commitlog.Chain{Topic: topic, End: m.origin, Next: m.origin / topics, Bytes: m.origin}
}

// apply adds the batches of e to m, which must be a fresh clone. It adds three batches with topics if linked is true,
// and otherwise one without a topic. The batches are deterministic, so a replay produces the same ones.
func (m *model) apply(e commitlog.Entry, linked bool) {
	parts := uint32(1)
	if linked {
		parts = 3
	}
	size := (uint32(len(e.Data)) - 4) / parts
	for p := range parts {
		b := commitlog.Applied{FirstOffset: m.next, Count: 1 + (uint32(e.Index)+p)%3, Index: e.Index, Pos: 4 + p*size, Len: size, Timestamp: e.AppendedAt}
		if linked && p == parts-1 && hasFrame(e.Data) {
			b.Len = uint32(len(frameOf(e.Data)))
			b.Pos = uint32(len(e.Data)) - b.Len
			b.Decoded = uint32(len(framedRecords(e.Data)))
		}
		if linked {
			sum := crc32.Checksum(e.Data[b.Pos:][:b.Len], castagnoli)
			c := m.chain(idOf(1+uint64(min(sum%topics, sum>>16%topics)), e.Index)) // topic 1 is busy, topic 5 rare
			b.Link = commitlog.Link{Topic: c.Topic, Offset: c.Next, Previous: c.End, Bytes: c.Bytes, CRC: sum}
		}
		m.batches = append(m.batches, b)
		m.next = batchEnd(b)
	}
}

// isBatch reports whether g, which a read returned, matches the published batch b.
func (m *model) isBatch(g commitlog.RecordBatch, b commitlog.Applied) bool {
	e, _ := m.entry(b.Index)
	records := e.Data[b.Pos:][:b.Len]
	if b.Decoded != 0 {
		records = framedRecords(e.Data)
	}
	return g.FirstOffset == b.FirstOffset && g.Count == b.Count && g.Timestamp == b.Timestamp &&
		g.Topic == b.Link.Topic && g.TopicOffset == b.Link.Offset && bytes.Equal(g.Records, records)
}

// verifyTopic checks where a topic begins, and reads it from each of its batches.
func (s *session) verifyTopic(m *model, topic uint64) error {
	c := m.chain(topic)
	want := slices.DeleteFunc(slices.Clone(m.batches), func(b commitlog.Applied) bool {
		return b.Link.Topic != topic || b.Index <= m.start.Index
	})
	bounds := commitlog.OutOfRangeError{Offset: c.Next, Lowest: c.Next, Next: c.Next}
	if len(want) > 0 {
		bounds.Lowest = want[0].Link.Offset
	}
	var outside *commitlog.OutOfRangeError
	if _, err := s.log.ReadChain(c, c.Next, 1, nil); !errors.As(err, &outside) || *outside != bounds {
		return errors.Join(fmt.Errorf("topic %d is not [%d, %d)", topic, bounds.Lowest, c.Next), err)
	}
	for ; len(want) > 0; want = want[1:] {
		got, err := s.log.ReadChain(c, want[0].Link.Offset, 200, nil)
		if err != nil {
			return fmt.Errorf("read offset %d of topic %d: %w", want[0].Link.Offset, topic, err)
		}
		if len(got) == 0 || len(got) > len(want) || !slices.EqualFunc(got, want[:len(got)], m.isBatch) {
			return fmt.Errorf("offset %d of topic %d holds other records than were published", want[0].Link.Offset, topic)
		}
	}
	return nil
}

// verifyIndex reads the log by position and by topic. No read may meet a corrupt index.
func (s *session) verifyIndex(m *model) error {
	err := s.verifyOffsets(m)
	for _, topic := range m.ids() {
		if err == nil {
			err = s.verifyTopic(m, topic)
		}
	}
	if d := s.log.DamagedOffsets(); err == nil && len(d) > 0 {
		return fmt.Errorf("the offset index is damaged: %s", d[0].Reason)
	}
	return err
}

// repairOffsets rewrites the index file in which the log starts, if that file is sealed.
func (s *session) repairOffsets() error {
	names, err := s.mem.List("/data/log")
	if err != nil {
		return err
	}
	first := s.current.start.Offset
	for _, name := range names {
		if next, err := strconv.ParseUint(strings.TrimSuffix(name, ".off"), 10, 64); err == nil && next > first {
			batches := slices.DeleteFunc(slices.Clone(s.current.batches), func(b commitlog.Applied) bool {
				return b.FirstOffset < first || b.FirstOffset >= next
			})
			return s.call("repair the offset index", s.current, func() error { return s.log.RepairOffsets(first, batches) })
		}
	}
	return nil
}
