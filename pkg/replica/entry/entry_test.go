package entry

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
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
	data := append(AppendHeader(BeginData(nil, 2), &Batch{Count: 1}, 2), 1, 'a')
	f.Add(append(AppendHeader(data, &Batch{Count: 1, Key: [16]byte{1}}, 2), 1, 'b'))
	f.Add(SetLowest(7))
	f.Add(BindCluster("00000000-0000-4000-8000-000000000000"))
	f.Add(ReplaceCluster("00000000-0000-4000-8000-000000000000", "00000000-0000-4000-8000-000000000001"))
	f.Add([]byte{kindData, 0xff, 0xff, 0xff, 0xff, 0x0f})
	f.Fuzz(func(t *testing.T, b []byte) {
		var end uint32
		err := Batches(b, func(h *Batch) {
			if h.Pos < end || uint64(h.Pos)+uint64(h.Len) > uint64(len(b)) || h.Count == 0 || h.Count > h.Len {
				t.Fatalf("header out of bounds: %+v of %d", h, len(b))
			}
			end = h.Pos + h.Len
		})
		if err == nil && int(end) != len(b) {
			t.Fatalf("%d of %d bytes accounted for", end, len(b))
		}
		if c, err := DecodeControl(b); err == nil {
			again := SetLowest(c.Lowest)
			if c.Announced != nil {
				again = Announce(*c.Announced)
			}
			if c.Cluster != "" {
				again = BindCluster(c.Cluster)
			}
			if c.Former != "" {
				again = ReplaceCluster(c.Former, c.Cluster)
			}
			if !bytes.Equal(again, b) {
				t.Fatalf("%x decodes to %+v, which encodes to %x", b, c, again)
			}
		}
	})
}
