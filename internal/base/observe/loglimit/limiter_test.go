package loglimit_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
	"github.com/logd-io/logd/internal/testutil"
)

// In lines, a letter is a line from that source, and a space lets one period pass. In want, a dash is a dropped line,
// and a digit is a line that passes and reports that many dropped lines.
func TestLimiterFollowsItsRule(t *testing.T) {
	for name, tt := range map[string]struct {
		rule        loglimit.Rule
		lines, want string
	}{
		"burst":      {loglimit.Rule{Burst: 2}, "aaaa aaa", "00-- 20-"},
		"sustained":  {loglimit.Rule{Burst: 2, Sustained: 1}, "aaa aaa a aaa", "00- 1-- 2 00-"},
		"one in":     {loglimit.Rule{Burst: 1, OneIn: 3}, "aaaaaaaa aa", "0--2--2- 1-"},
		"per source": {loglimit.Rule{Burst: 3, PerSource: 2}, "aaaabc a", "00--2- 1"},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				tt.rule.Period = time.Second
				var l loglimit.Limiter[int]
				got := []byte(tt.lines)
				for i, source := range tt.lines {
					if source == ' ' {
						time.Sleep(tt.rule.Period)
						continue
					}
					got[i] = '-'
					if dropped, ok := l.AllowFrom(tt.rule, 0, string(source)); ok {
						got[i] = "0123456789"[dropped]
					}
				}
				require.Equal(t, tt.want, string(got))
			})
		})
	}
}

func TestLimiterBoundsItsKindsAndForgetsQuietOnes(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		var l loglimit.Limiter[int]
		rule, kind := loglimit.Rule{Period: time.Second, Burst: 1}, 0
		flood := func(linesPerKind int) (passed int) {
			for range 2 * loglimit.MaxKinds {
				kind++
				for range linesPerKind {
					if _, ok := l.Allow(rule, kind); ok {
						passed++
					}
				}
			}
			return passed
		}
		require.Equal(t, loglimit.MaxKinds+1, flood(1))
		time.Sleep(time.Second)
		require.Equal(t, loglimit.MaxKinds+1, flood(2))
		time.Sleep(time.Second)
		require.Equal(t, 1, flood(1), "the limiter keeps kinds that have dropped lines to report")
		time.Sleep(time.Minute)
		require.Equal(t, loglimit.MaxKinds+1, flood(1))
	})
}
