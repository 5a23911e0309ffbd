package reserve

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDefaultReserve(t *testing.T) {
	const mib = 1 << 20
	for name, tc := range map[string]struct{ available, used, segment, state, pack, want uint64 }{
		"a usual disk":               {available: 100_000, used: 1000, segment: 64, want: 256},
		"with packs":                 {available: 100_000, used: 1000, segment: 64, pack: 64, want: 320},
		"with packs, a small disk":   {available: 160, segment: 64, pack: 64, want: 100},
		"a large state":              {available: 100_000, used: 1000, segment: 64, state: 200, want: 864},
		"large segments":             {available: 100_000, used: 1000, segment: 128, want: 512},
		"a full disk, a large log":   {available: 0, used: 2000, segment: 64, want: 256},
		"a small disk":               {available: 500, used: 0, segment: 64, want: 125},
		"a small disk, well filled":  {available: 100, used: 400, segment: 64, want: 125},
		"the minimum reserve":        {available: 100, used: 0, segment: 64, want: 80},
		"small segments, small disk": {available: 30, used: 0, segment: 1, want: 17},
	} {
		require.Equal(t, tc.want*mib, defaultReserve(tc.available*mib, tc.used*mib, tc.segment*mib, tc.state*mib, tc.pack*mib), name)
	}
}
