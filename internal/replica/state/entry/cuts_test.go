package entry

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

func TestCutsRoundTrip(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	cuts := make([]Cut, MaxCuts+1)
	for i := range cuts {
		cuts[i] = Cut{rng.Uint64(), record.Position(rng.Uint64()), record.TopicConfig{RetainSize: rng.Int64() >> rng.IntN(64)}}
	}
	c, err := DecodeControl(CutTopics(cuts[:MaxCuts]))
	require.NoError(t, err)
	require.Equal(t, cuts[:MaxCuts], c.Cuts)
	for _, invalid := range [][]Cut{nil, cuts} {
		_, err = DecodeControl(CutTopics(invalid))
		require.ErrorIs(t, err, ErrMalformed)
	}
}

func FuzzCuts(f *testing.F) {
	f.Add(CutCheckedTopics([]Cut{{Topic: 1, Floor: 2}}, []CutCheck{{Topic: 1, Stamp: 3, Doubts: []Doubts{{2, 5, 4, "\x03\x02", "\x03\x01", true}}}}))
	f.Add(CutTopics([]Cut{{1, 2, record.TopicConfig{RetainAge: 3, RetainSize: 4}}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		if c, err := DecodeControl(data); err == nil && c.Cuts != nil {
			require.Equal(t, data, CutCheckedTopics(c.Cuts, c.Checked))
		}
	})
}
