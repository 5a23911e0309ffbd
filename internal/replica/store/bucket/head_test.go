package bucket_test

import (
	"bytes"
	"encoding/hex"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
)

var someManifest = manifest.Manifest{Head: manifest.Head{Packed: 9}, Runs: manifest.Runs{{To: 9, Packs: []manifest.File{{Hash: "x", Size: 3}}}}}

func uploadPoint(t testing.TB, s bucket.Store, state []byte) bucket.Point {
	p := bucket.Point{Term: 2, Index: 7}
	require.NoError(t, p.Upload(t.Context(), s, &someManifest, func(w io.Writer) error { _, err := w.Write(state); return err }))
	return p
}

func TestABlobIsWholeOrBad(t *testing.T) {
	noise := rand.NewChaCha8([32]byte{})
	rng := rand.New(noise)
	for _, size := range []int{1, rng.IntN(1 << 20), 8 << 20, 9<<20 + rng.IntN(1<<20)} {
		s, state := buckettest.New("s3://b"), make([]byte, size)
		_, _ = noise.Read(state)
		p := uploadPoint(t, s, state)
		require.Len(t, p.State, 1+size>>23)
		m, err := p.ReadManifest(t.Context(), s)
		require.NoError(t, err)
		require.Equal(t, someManifest, m)
		var got bytes.Buffer
		read := func(r io.Reader) error { got.Reset(); _, err := got.ReadFrom(r); return err }
		require.NoError(t, p.State.Read(t.Context(), s, read))
		require.True(t, bytes.Equal(state, got.Bytes()))
		for _, part := range p.State {
			data := s.Objects()[part.Name]
			flipped := bytes.Clone(data)
			flipped[rng.IntN(len(data))] ^= 1
			for _, bad := range [][]byte{nil, data[1:], flipped} {
				s.Set(part.Name, bad)
				require.True(t, bucket.IsBad(p.State.Read(t.Context(), s, read)))
				require.True(t, bytes.HasPrefix(state, got.Bytes()))
			}
			s.Set(part.Name, data)
		}
	}
}

func TestAHeadIsReadAsWrittenOrRefused(t *testing.T) {
	rng, head := rand.New(rand.NewPCG(1, 2)), bucket.Head{Token: "t"}
	p := uploadPoint(t, buckettest.New(""), []byte("state"))
	for p.Index = 1; p.Index < 100; p.Index++ {
		p.Published = time.Unix(int64(p.Index)*60+rng.Int64N(600), 0).UTC()
		head = head.With(p, 0)
		require.LessOrEqual(t, len(head.Points), 32)
		require.EqualValues(t, 1, head.Points[0].Index, "the oldest stays, or none might ever settle")
		require.Equal(t, p, head.Points[len(head.Points)-1])
		s := buckettest.New("s3://b")
		require.NoError(t, head.Write(t.Context(), s))
		for flips := range 2 {
			data := bytes.Clone(s.Objects()[bucket.HeadName])
			data[rng.IntN(len(data))] ^= byte(flips << rng.IntN(8))
			s.Set(bucket.HeadName, data)
			if got, err := bucket.ReadHead(t.Context(), s); err == nil || flips == 0 {
				require.Equal(t, head.Points, got.Points)
				require.Equal(t, head.Token, got.Token)
			}
		}
	}
}

// FuzzObjects reads its input as a head, and as a manifest in two parts.
func FuzzObjects(f *testing.F) {
	s := buckettest.New("s3://b")
	require.NoError(f, bucket.Head{Token: "t"}.With(uploadPoint(f, s, []byte("state")), 0).Write(f.Context(), s))
	for _, data := range s.Objects() {
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		s := buckettest.New("s3://b")
		s.Set(bucket.HeadName, data)
		if head, err := bucket.ReadHead(t.Context(), s); err == nil && data != nil {
			require.NoError(t, head.Write(t.Context(), s))
			again, err := bucket.ReadHead(t.Context(), s)
			require.NoError(t, err)
			require.Equal(t, head.Token, again.Token)
		}
		var p bucket.Point
		for _, part := range [][]byte{data[:len(data)/2], data[len(data)/2:]} {
			sum := hex.EncodeToString([]byte(bucket.Describe("", part).Hash))
			s.Set(sum, part)
			p.Manifest = append(p.Manifest, bucket.Part{Name: sum, Size: int64(len(part)), SHA256: sum})
		}
		_, _ = p.ReadManifest(t.Context(), s) // it must not panic
	})
}
