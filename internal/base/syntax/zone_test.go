package syntax_test

import (
	"testing"
	"time"
	_ "time/tzdata"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/syntax"
)

func nowIn(t *testing.T, name string) time.Time {
	zone, err := time.LoadLocation(name)
	require.NoError(t, err)
	return now.In(zone)
}

func TestLocalTimesAtAChangeOfTheClocks(t *testing.T) {
	for _, tt := range []struct{ zone, text, want, refusal string }{
		{"America/New_York", "2024-03-10 01:59", "2024-03-10T01:59:00-05:00", ""},
		{"America/New_York", "2024-03-10 02:00", "", "skip this time"},
		{"America/New_York", "2024-03-10 03:00", "2024-03-10T03:00:00-04:00", ""},
		{"America/New_York", "2024-03-10 02:30 -05", "2024-03-10T02:30:00-05:00", ""},
		{"America/New_York", "2024-11-03 01:30", "", "2024-11-03T01:30:00-04:00 or 2024-11-03T01:30:00-05:00"},
		{"Europe/Berlin", "2024-03-31 02:30", "", "skip this time"},
		{"Europe/Berlin", "2024-10-27 02:30", "", "repeat this time"},
		{"America/Santiago", "2024-09-08", "2024-09-08T01:00:00-03:00", ""},
		{"America/Santiago", "2024-09-08 00:00", "", "skip this time"},
		{"America/Havana", "2024-11-03", "2024-11-03T00:00:00-04:00", ""},
		{"Pacific/Apia", "2011-12-30", "", "skip this time"},
	} {
		got, err := syntax.ParseTime(tt.text, nowIn(t, tt.zone))
		if tt.refusal != "" {
			require.ErrorContains(t, err, tt.refusal, tt)
			continue
		}
		require.NoError(t, err, tt)
		require.Equal(t, tt.want, got.Format(time.RFC3339))
	}
}

func TestALocalTimeIsAcceptedIfTheClocksShowItOnce(t *testing.T) {
	for _, name := range []string{"America/Adak", "Europe/Dublin", "Australia/Lord_Howe", "Pacific/Chatham", "Antarctica/Troll"} {
		change := nowIn(t, name)
		for range 2 {
			_, change = change.ZoneBounds()
			shown := map[string][]time.Time{}
			for d := -40 * time.Hour; d < 40*time.Hour; d += 30 * time.Minute {
				text := change.Add(d).Format(time.DateTime)
				shown[text] = append(shown[text], change.Add(d))
			}
			for text, instants := range shown {
				got, err := syntax.ParseTime(text, change)
				require.Equal(t, len(instants) == 1, err == nil, "%s in %s", text, name)
				require.True(t, err != nil || got.Equal(instants[0]), "%s in %s", text, name)
			}
		}
	}
}
