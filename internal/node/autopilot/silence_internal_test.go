package autopilot

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

func TestServerThatRefusesIsNotSilent(t *testing.T) {
	for name, tt := range map[string]struct {
		err    error
		silent bool
	}{
		"answers":                    {nil, false},
		"not listening":              {errors.New("dial: connection refused"), true},
		"no address":                 {errors.New("dial: missing address"), true},
		"timeout":                    {context.DeadlineExceeded, true},
		"another node answers":       {errors.New("stats of n1.1: n1.2 answered"), true},
		"the policy denies the call": {fmt.Errorf("stats of n1: %w: no rule", ErrRefused), false},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				s := newProber(func(context.Context, string) (Stats, error) { return Stats{}, tt.err })
				require.False(t, s.probe(t.Context(), "n1"), "a server is not silent before its first probe")
				synctest.Wait()
				require.Equal(t, tt.silent, s.probe(t.Context(), "n1"))
				s.wait()
			})
		})
	}
}
