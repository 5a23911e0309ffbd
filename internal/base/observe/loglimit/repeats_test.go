package loglimit_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
	"github.com/logd-io/logd/internal/testutil"
)

// A text that repeats for a day is logged often enough to be found, and no more. A different port does not
// make a new text. Two alternating texts are each logged as often as they would be alone.
func TestRepeats(t *testing.T) {
	for name, text := range map[string]func(second int) string{
		"the same text":         func(int) string { return "join through n1: it does not answer" },
		"a changing port":       func(s int) string { return fmt.Sprintf("read 127.0.0.1:%d: connection reset", 30000+s) },
		"two alternating texts": func(s int) string { return "join through " + []string{"a", "b"}[s%2] },
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				var repeats loglimit.Repeats
				logged, last := 0, 0
				for second := range 24 * 60 * 60 {
					if repeats.Allow(text(second)) {
						logged++
						require.LessOrEqual(t, second-last, 16*60)
						last = second
					}
					time.Sleep(time.Second)
				}
				require.Greater(t, logged, 24*4)
				require.Less(t, logged, 2*(24*4+10))
			})
		})
	}
}

// Memory stays bounded, whatever texts are logged.
func TestRepeatsForgets(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var repeats loglimit.Repeats
		for i := range 1000 {
			time.Sleep(time.Millisecond)
			require.True(t, repeats.Allow(fmt.Sprintf("%c%c", 'a'+i%26, 'a'+i/26)))
		}
		require.False(t, repeats.Allow(fmt.Sprintf("%c%c", 'a'+999%26, 'a'+999/26)), "the newest texts are remembered")
		require.True(t, repeats.Allow("aa"))
	})
}
