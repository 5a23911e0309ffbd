package machine

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// In a cluster with links, the state of format 2 continues after the consumers:
//
//	links u64 | link... | origins u64 | origin...   (by topic id)
//	link:   peer's uuid, as a name | state u8 | next topic id u64 | version u64 | patterns u8 | name...
//	origin: topic id u64 | source id u64 | seen u64 | until u64 | configuration | link u32 | promoted u8
const originSize = 4*8 + entry.TopicConfigSize + 4 + 1

// size returns how many bytes the origin takes in the state.
func (o *Origin) size() int {
	if o.ID == 0 {
		return 0
	}
	return originSize
}

// size returns how many bytes the link takes in the state.
func (l *Link) size() int {
	if l.State == 0 {
		return 0
	}
	return len(l.append(nil))
}

func (l *Link) append(b []byte) []byte {
	return l.Patterns.Append(entry.AppendU64(append(entry.AppendName(b, l.Peer), byte(l.State)), l.NextID, l.Version))
}

// encodeLinks appends the links and origins to b, if there are any.
func (s *topics) encodeLinks(b []byte) []byte {
	if len(s.links) == 0 {
		return b
	}
	b = entry.AppendU64(b, uint64(len(s.links)))
	for i := range s.links {
		b = s.links[i].append(b)
	}
	b = entry.AppendU64(b, 0)
	begin := len(b)
	origins := uint64(0)
	for t := range s.byID.All {
		if o := &t.Origin; o.ID != 0 {
			origins++
			b = entry.AppendU64(b, t.ID, o.ID, uint64(o.Seen), uint64(o.Until))
			b = entry.AppendTopicConfig(b, o.Config)
			b = append(binary.LittleEndian.AppendUint32(b, o.Link), 0)
			if o.Promoted {
				b[len(b)-1] = 1
			}
		}
	}
	binary.LittleEndian.PutUint64(b[begin-8:], origins)
	return b
}

// decodeLinks reads what encodeLinks wrote.
func (s *topics) decodeLinks(f *entry.Fields) error {
	if len(f.Rest) == 0 {
		return nil
	}
	for range f.U64() {
		l := Link{Peer: f.Name(), State: entry.MirrorOp(f.U8()), NextID: f.U64(), Version: f.U64(), Patterns: f.Patterns()}
		if err := s.restoreLink(l); err != nil || f.Short {
			return fmt.Errorf("link to %q", l.Peer)
		}
	}
	if len(s.links) == 0 {
		return errors.New("links")
	}
	var last uint64
	for range f.U64() {
		id := f.U64()
		o := Origin{ID: f.U64(), Seen: record.Offset(f.U64()), Until: record.Offset(f.U64()), Config: f.TopicConfig(), Link: f.U32(), Promoted: f.U8() != 0}
		isNextTopic := id > last && s.byID.Get(id) != nil
		hasSource := o.ID != 0 && o.Link < uint32(len(s.links))
		if f.Short || !isNextTopic || !hasSource {
			return errors.New("origin of a topic")
		}
		s.byID.Edit(id).Origin = o
		last = id
		s.charge(0, usage{bytes: originSize})
	}
	return nil
}
