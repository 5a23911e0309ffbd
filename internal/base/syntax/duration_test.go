package syntax_test

import (
	"flag"
	"io"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/syntax"
)

func TestDurations(t *testing.T) {
	for text, hours := range map[string]time.Duration{"0": 0, "7d": 168, "2w": 336, "1y": 8760, "1d12h": 36, "1.5d": 36, "-1d60m": -25, " +1d\n": 24, "292y": 292 * 8760} {
		got, err := syntax.ParseDuration(text)
		require.NoError(t, err, text)
		require.Equal(t, hours*time.Hour, got, text)
	}
	for _, text := range []string{"", "-", "7", "d", "1mo", "1M", "7 days", "1d-1h", "-+1d", "1,5d", "1e3s"} {
		_, err := syntax.ParseDuration(text)
		require.ErrorContains(t, err, "write a number and a unit", text)
	}
	for _, text := range []string{"293y", "-293y", "292y52w", "2562048h", "99999999999999999999d"} {
		_, err := syntax.ParseDuration(text)
		require.ErrorIs(t, err, syntax.ErrDurationRange, text)
	}
}

func TestFormattedDurationsParseBack(t *testing.T) {
	for _, text := range []string{"0s", "300ms", "1m30s", "1h", "1d12h", "30d", "400d", "7y", "-2d1.5s"} {
		d, err := syntax.ParseDuration(text)
		require.NoError(t, err)
		require.Equal(t, text, syntax.Duration(d))
	}
	rng := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		want := time.Duration(rng.Uint64()) >> rng.IntN(64)
		for _, text := range []string{want.String(), syntax.Duration(want)} {
			got, err := syntax.ParseDuration(text)
			require.NoError(t, err, text)
			require.Equal(t, want, got, text)
		}
	}
}

func TestDurationFlag(t *testing.T) {
	fs := flag.NewFlagSet("", flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	var d time.Duration
	syntax.DurationVar(fs, &d, "for", time.Minute, "`duration`")
	require.Equal(t, time.Minute, d)
	require.NoError(t, fs.Parse([]string{"-for", "2d"}))
	require.Equal(t, 48*time.Hour, fs.Lookup("for").Value.(flag.Getter).Get())
	require.ErrorContains(t, fs.Parse([]string{"-for", "2"}), `invalid value "2" for flag -for: write a number and a unit`)
}

// FuzzDuration checks that Go's durations keep their meaning, and that formatting loses nothing.
func FuzzDuration(f *testing.F) {
	for _, text := range []string{"1y2w3d4h", "-.5µs", "1.s", "2562047h47m16.854775807s"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := syntax.ParseDuration(text)
		if want, refused := time.ParseDuration(text); refused == nil && want != math.MinInt64 {
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
		again, err := syntax.ParseDuration(syntax.Duration(got))
		require.NoError(t, err)
		require.Equal(t, got, again)
	})
}
