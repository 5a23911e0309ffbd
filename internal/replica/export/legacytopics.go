package export

import (
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// needsRow reports whether version 2 would lose a property of t.
func needsRow(t Topic) bool {
	f := entry.Fields{Rest: entry.AppendTopicConfig(nil, t.Config)}
	return f.TopicConfig() != t.Config || t.Floor != 0
}

func appendLegacyTopic(b []byte, t Topic) []byte {
	at := len(b)
	b = entry.AppendU64(b, uint64(t.First), uint64(t.Next))
	b = entry.AppendU64(entry.AppendTopicConfig(b, t.Config), t.ID)
	b = appendChecksum(append(b, byte(len(t.Name))), at)
	return appendChecksum(append(b, t.Name...), at+topicBytes)
}

func (x *Reader) readLegacyTopic() (t Topic, _ error) {
	b, err := x.take(topicBytes)
	if err != nil {
		return t, err
	}
	if !hasValidChecksum(b) {
		return t, x.errorf("checksum mismatch in a topic")
	}
	f := entry.Fields{Rest: b}
	t = Topic{First: record.Offset(f.U64()), Next: record.Offset(f.U64()), Config: f.TopicConfig(), ID: f.U64()}
	length := int(f.U8())
	b, err = x.take(length + 4)
	if err != nil {
		return t, err
	}
	if !hasValidChecksum(b) {
		return t, x.errorf("checksum mismatch in a topic's name")
	}
	t.Name = string(b[:length])
	return t, nil
}
