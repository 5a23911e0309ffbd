package packer

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/replica/store/pack"
)

func TestMergesBoundRunsAndCopies(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for name, c := range map[string]struct {
		size   func() int64
		copies int64
	}{
		"busy":  {func() int64 { return pack.FlushBytes }, 1},
		"quiet": {func() int64 { return 1000 }, 3},
		"mixed": {func() int64 { return 1 << random.IntN(25) }, 3},
	} {
		const maxBytes = runPacks * maxPackBytes
		var runs manifest.Runs
		var copied int64
		for range 1000 {
			runs = append(runs, manifest.Run{Index: manifest.File{Size: c.size()}})
			for inputs := range mergeable(runs, maxBytes) {
				at := cap(runs) - cap(inputs)
				copied += inputs.Size()
				runs = slices.Replace(runs, at, at+len(inputs), manifest.Run{Index: manifest.File{Size: inputs.Size()}})
				break
			}
		}
		require.LessOrEqual(t, copied, c.copies*runs.Size(), name)
		require.Less(t, int64(len(runs)), 100+4*runs.Size()/maxBytes, name)
	}
}

func FuzzMessages(f *testing.F) {
	var seed bytes.Buffer
	require.NoError(f, send(&seed, row.Append(nil, &request{op: opConfirm, swap: manifest.Swap{To: 3, Output: manifest.Runs{{To: 3}}}}, (*request).fields)))
	f.Add(seed.Bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		if req := new(request); receive(bytes.NewReader(b), req, (*request).fields) == nil {
			require.True(t, bytes.Contains(b, row.Append(nil, req, (*request).fields)))
		}
		if resp := new(response); receive(bytes.NewReader(b), resp, (*response).fields) == nil {
			require.True(t, bytes.Contains(b, row.Append(nil, resp, (*response).fields)))
		}
	})
}
