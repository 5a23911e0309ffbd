package admincmd

import (
	"archive/tar"
	"bytes"
	"context"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestSamplesOfMetrics(t *testing.T) {
	const s = time.Second
	for name, tc := range map[string]struct {
		duration, latency, interruptAfter time.Duration
		want                              []time.Duration
	}{
		"no sample at the end":             {3 * s, 0, time.Hour, []time.Duration{0, s, 2 * s}},
		"shorter than the interval":        {s / 2, 0, time.Hour, []time.Duration{0}},
		"slow answers skip samples":        {6 * s, 5 * s / 2, time.Hour, []time.Duration{0, 2 * s, 5 * s}},
		"the last sample is never skipped": {11 * s / 10, time.Minute, time.Hour, []time.Duration{0, s}},
		"interrupted between samples":      {time.Hour, 0, 3 * s / 2, []time.Duration{0, s}},
		"interrupted during a sample":      {time.Hour, time.Minute, s, []time.Duration{0}},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), tc.interruptAfter)
				defer cancel()
				var got []time.Duration
				sample(ctx, tc.duration, s, func(at time.Duration) {
					got = append(got, at)
					time.Sleep(tc.latency)
				})
				require.Equal(t, tc.want, got)
			})
		})
	}
}

// The content of a file that is too large does not depend on the pieces in which it arrives.
func TestDebugFileIsCutAtItsLimit(t *testing.T) {
	line := append(bytes.Repeat([]byte("x"), 999), '\n')
	for name, tc := range map[string]struct {
		sent []byte
		want int
	}{
		"lines":       {bytes.Repeat(line, 17_000), 16_777_000},
		"no line end": {make([]byte, 17_000_000), 16 << 20},
	} {
		for _, piece := range []int{32 << 10, 1_000_003} {
			var archive bytes.Buffer
			d := &debugRun{tar: tar.NewWriter(&archive)}
			d.save("large", func(w io.Writer) error {
				for p := range slices.Chunk(tc.sent, piece) {
					if _, err := w.Write(p); err != nil {
						return err
					}
				}
				return nil
			})
			require.Equal(t, []missingFile{{"large", "cut after 16 MiB"}}, d.summary.Missing)
			header, err := tar.NewReader(&archive).Next()
			require.NoError(t, err)
			require.EqualValues(t, tc.want, header.Size, "%s in pieces of %d", name, piece)
			require.True(t, bytes.HasPrefix(archive.Bytes(), tc.sent[:tc.want]), name)
		}
	}
}
