package syntax_test

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/syntax"
)

func TestDueIsADelayOrATime(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		want := time.Duration(random.Int64() >> random.IntN(64))
		delay, at, err := syntax.ParseDue(syntax.Duration(want), now)
		require.NoError(t, err)
		require.Equal(t, want, delay)
		require.Nil(t, at)
		_, at, err = syntax.ParseDue(now.Add(want).Format(time.RFC3339Nano), now)
		require.NoError(t, err)
		require.Equal(t, want, at.Sub(now))
	}
	for text, want := range map[string]string{"": "a delay like", "60": "a delay like", "-1h": "a delay like", "300y": "292y", "2030-02-30": "no such time"} {
		_, _, err := syntax.ParseDue(text, now)
		require.ErrorContains(t, err, want, text)
	}
}

func FuzzDue(f *testing.F) {
	f.Add("1d12h")
	f.Add("2030-01-02 15:04")
	f.Fuzz(func(t *testing.T, text string) {
		delay, at, err := syntax.ParseDue(text, now)
		require.True(t, delay == 0 || delay > 0 && at == nil && err == nil)
	})
}
