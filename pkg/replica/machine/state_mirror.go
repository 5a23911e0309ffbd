package machine

import (
	"encoding/binary"
	"fmt"

	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/entry"
	"github.com/logd-io/logd/pkg/replica/identity"
)

// In a cluster with links, the state continues after the consumers:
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
	begin, origins := len(b), uint64(0)
	for _, t := range s.byID {
		if o := &t.Origin; o.ID != 0 {
			origins++
			b = entry.AppendU64(b, t.ID, o.ID, uint64(o.Seen), uint64(o.Until))
			b = entry.AppendTopicConfig(b, o.Config)
			if b = append(binary.LittleEndian.AppendUint32(b, o.Link), 0); o.Promoted {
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
		if f.Short || identity.CheckCluster(l.Peer) != nil || l.State < entry.Follow || l.State > entry.Unseal || l.Patterns.Check() != nil {
			return fmt.Errorf("%w: link to %q", ErrMalformed, l.Peer)
		}
		l.peerID = entry.PackUUID(l.Peer)
		s.links = append(s.links, l)
		s.charge(0, l.size())
	}
	if len(s.links) == 0 {
		return fmt.Errorf("%w: links", ErrMalformed)
	}
	last := -1
	for range f.U64() {
		i, exists := s.search(f.U64())
		o := Origin{ID: f.U64(), Seen: record.Offset(f.U64()), Until: record.Offset(f.U64()), Config: f.TopicConfig(), Link: f.U32(), Promoted: f.U8() != 0}
		if f.Short || !exists || i <= last || o.ID == 0 || o.Link >= uint32(len(s.links)) {
			return fmt.Errorf("%w: origin of a topic", ErrMalformed)
		}
		s.byID[i].Origin, last = o, i
		s.charge(0, originSize)
	}
	return nil
}
