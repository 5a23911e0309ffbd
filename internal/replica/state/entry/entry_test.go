package entry

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

func TestAnnouncement(t *testing.T) {
	a := Announcement{Index: 7, Digest: 1 << 63, By: "n1.00000001"}
	whole := Announce(a)
	c, err := DecodeControl(whole)
	require.NoError(t, err)
	require.Equal(t, Control{Announced: &a}, c)
	for _, b := range [][]byte{whole[:17], append(whole, make([]byte, 200)...)} {
		_, err := DecodeControl(b)
		require.ErrorIs(t, err, ErrMalformed)
	}
}

func FuzzDecodeData(f *testing.F) {
	data := AppendParts(BeginData(nil, 2), &Batch{Legacy: true, Count: 1, Parts: []record.Part{{Records: []byte{1, 'a'}}}})
	f.Add(AppendParts(data, &Batch{Legacy: true, Count: 1, Parts: []record.Part{{Key: record.Key{1}, Records: []byte{1, 'b'}}}}))
	f.Add(SetLowest(7))
	f.Add(AdvanceTime(Tick{Number: 1, Elapsed: 2}))
	for _, isLegacy := range []bool{false, true} {
		whole := AppendParts(BeginData(nil, 1), &Batch{
			Legacy: isLegacy, Count: 1, Principal: 7, Digests: []uint32{9}, Parts: []record.Part{{Topic: "t", Count: 1, Key: record.Key{1}, Records: []byte{0}}},
		})
		for i := range whole {
			f.Add(whole[:i+1])
		}
	}
	f.Add(BindCluster("00000000-0000-4000-8000-000000000000"))
	f.Add(ReplaceCluster("00000000-0000-4000-8000-000000000000", "00000000-0000-4000-8000-000000000001"))
	f.Add([]byte{kindData, 0xff, 0xff, 0xff, 0xff, 0x0f})
	cursor := record.Consumer{Topic: "t", Name: "c"}
	queue := Progress{Consumer: record.Consumer{Queue: true, Topic: "t", Name: "q"}, Next: 2, QueueConfig: record.DefaultQueueConfig(), Open: []Open{{Offset: 1}}}
	f.Add(AppendMarks(BeginData(nil, 1), record.Mark{Consumer: cursor, Action: record.Done}))
	f.Add(AppendParts(BeginData(nil, 1), &Batch{Count: 1001, Parts: []record.Part{
		{Topic: "t", Count: 1, Records: []byte{1, 'a'}}, {Count: 1000, Refused: true},
	}}))
	f.Add(Announce(Announcement{Index: 7, Digest: 1, By: "n1.00000001"}))
	f.Add(SetLimits(Limits{}))
	f.Add(SetFormat(FormatTables, Limits{Max: 1, Share: Counts{Queues: 2}}))
	f.Add(SetFloors([]Floor{{}}))
	f.Add(ChangeTopic(TopicChange{Op: Create, Name: "t"}))
	f.Add(ChangeConsumer(ConsumerChange{Op: Ensure, Progress: queue}))
	f.Add(ChangeMirror(MirrorChange{
		Op: SkipGap, Peer: "3f2a1b4c-5d6e-4f70-8a9b-0c1d2e3f4a5b",
		Bindings: []Binding{{Name: "t", SourceID: 2, Config: record.TopicConfig{RetainSize: 1 << 30}, Lowest: 9, Floor: Boundary{4, 3}}},
	}))
	f.Add(ChangeMirror(MirrorChange{
		Op: Bind, Peer: "00000000-0000-4000-8000-000000000000", Patterns: Patterns{"*"},
		Bindings: []Binding{{Name: "t", SourceID: 1}}, Consumers: []CopiedConsumer{{SourceID: 1, Progress: queue}},
	}))
	f.Fuzz(func(t *testing.T, b []byte) {
		var end uint32
		err := Batches(b, func(h *Batch) {
			if h.Pos < end || uint64(h.Pos)+uint64(h.Len) > uint64(len(b)) || !hasValidCount(h) {
				t.Fatalf("header out of bounds: %+v of %d", h, len(b))
			}
			end = h.Pos + h.Len
		})
		if err == nil && int(end) != len(b) {
			t.Fatalf("%d of %d bytes accounted for", end, len(b))
		}
		c, err := DecodeControl(b)
		if err != nil {
			return
		}
		again := encodeControl(c)
		if c.Limits == nil && c.Consumer == nil && c.Mirror == nil {
			require.Equal(t, b, again)
			return
		}
		// These entries have flag bytes, in which several values mean the same.
		require.Len(t, again, len(b))
		decoded, err := DecodeControl(again)
		require.NoError(t, err)
		require.Equal(t, c, decoded)
	})
}

// hasValidCount reports whether the count of h fits its contents. A record takes at least one byte, unless its part
// was refused or is compressed.
func hasValidCount(h *Batch) bool {
	if len(h.Marks) > 0 {
		return h.Count == 0
	}
	stored := h.Count
	for _, p := range h.Parts {
		if p.Refused || p.Frames != nil {
			stored -= p.Count
		}
	}
	return h.Count > 0 && stored <= h.Len
}

func encodeControl(c Control) []byte {
	switch {
	case c.Former != "":
		return ReplaceCluster(c.Former, c.Cluster)
	case c.Cluster != "":
		return BindCluster(c.Cluster)
	case c.Announced != nil:
		return Announce(*c.Announced)
	case c.Limits != nil:
		return SetFormat(c.Format, *c.Limits)
	case c.Tick != nil:
		return AdvanceTime(*c.Tick)
	case c.Topic != nil:
		return ChangeTopic(*c.Topic)
	case c.Floors != nil:
		return SetFloors(c.Floors)
	case c.Consumer != nil:
		return ChangeConsumer(*c.Consumer)
	case c.Mirror != nil:
		return ChangeMirror(*c.Mirror)
	}
	return SetLowest(c.Lowest)
}
