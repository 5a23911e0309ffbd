package syntax_test

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/syntax"
)

var now = time.Date(2024, 6, 8, 12, 0, 0, 0, time.FixedZone("CET", 3600))

// timesInUTC maps times, as programs print them, to their meaning.
var timesInUTC = map[string]string{
	"now":                                 "2024-06-08T11:00:00Z",
	"2024-01-02":                          "2024-01-01T23:00:00Z",
	"2024/03/15":                          "2024-03-14T23:00:00Z",
	"2024/3/5 9:30":                       "2024-03-05T08:30:00Z",
	"2024/03/15 15:04:05.5 +0200":         "2024-03-15T13:04:05.5Z",
	"2024/03/15T15:04:05Z":                "2024-03-15T15:04:05Z",
	"15 Mar 2024":                         "2024-03-14T23:00:00Z",
	"5-mar-2024":                          "2024-03-04T23:00:00Z",
	"March 15, 2024":                      "2024-03-14T23:00:00Z",
	"15 Mar 2024 09:30 UTC":               "2024-03-15T09:30:00Z",
	"2024.03.15":                          "2024-03-14T23:00:00Z",
	"2024-3-5":                            "2024-03-04T23:00:00Z",
	"2024-01-02 15:04":                    "2024-01-02T14:04:00Z",
	"2024-01-02T15:04+02:00":              "2024-01-02T13:04:00Z",
	"2024-01-02t15:04:05z\r\n":            "2024-01-02T15:04:05Z",
	"2024-01-02 15:04:05.123456+00:00":    "2024-01-02T15:04:05.123456Z",
	"2024-01-02 15:04:05,123":             "2024-01-02T14:04:05.123Z",
	"2024-01-02 15:04:05+02":              "2024-01-02T13:04:05Z",
	"1890-01-02 15:04:05+00:53:28":        "1890-01-02T14:10:37Z",
	"2024-01-02 15:04:05 UTC":             "2024-01-02T15:04:05Z",
	"2024-01-02 15:04:05 +0200 EET":       "2024-01-02T13:04:05Z",
	"2024-01-02T15:04:05-0330":            "2024-01-02T18:34:05Z",
	"2024-01-02T15:04:05,123456789+05:30": "2024-01-02T09:34:05.123456789Z",
	"Tue Jan  2 15:04:05 UTC 2024":        "2024-01-02T15:04:05Z",
	"Tue Jan  2 15:04:05 -03 2024":        "2024-01-02T18:04:05Z",
	"Tue Jan  2 15:04:05 2024":            "2024-01-02T14:04:05Z",
	"Tue Jan  2 03:04:05 PM UTC 2024":     "2024-01-02T15:04:05Z",
	"Tue 02 Jan 2024 12:04:05 AM +0545":   "2024-01-01T18:19:05Z",
	"Tue, 02 Jan 2024 15:04:05 +0200":     "2024-01-02T13:04:05Z",
	"Tue, 02 Jan 2024 15:04:05 GMT":       "2024-01-02T15:04:05Z",
	"@1704207845.5":                       "2024-01-02T15:04:05.5Z",
}

func TestTimesAsProgramsPrintThem(t *testing.T) {
	for printed, want := range timesInUTC {
		for _, text := range []string{printed, strings.ReplaceAll(printed, "+", " ")} {
			got, err := syntax.ParseStart(text, now)
			require.NoError(t, err, text)
			require.Equal(t, want, got.Time.UTC().Format(time.RFC3339Nano), text)
		}
	}
}

func TestMistakesInTimesAreNamed(t *testing.T) {
	for text, want := range map[string]string{
		"Tue Jan  2 15:04:05 CET 2024":      "zone CET is not supported",
		"Tue Jan  2 03:04:05 PM PST 2024":   "offset like +01:00",
		"2024-01-02 15:04:05 AMT":           "zone AMT",
		"2024-01-02 15:04:05 UTC+02":        "zone UTC+02",
		"2024-01-02 15:04:05 Europe/Berlin": "not supported",
		"2024-01-02 15:04:05+25":            "offset +25 is out of range",
		"2024-02-30":                        "day out of range",
		"300y":                              "limit of 292y",
		"2024-01-02 15:04:05 UTC CET":       "write earliest",
		"2024-01-02 15:04:05+2":             "write earliest",
		"01/02/2024":                        "order of day and month",
		"15.03.2024 10:00":                  "order of day and month",
		"24/03/15":                          "year in four digits",
		"2024/15/03":                        "month out of range",
		"2024/02/30":                        "day out of range",
		"2024/03-15":                        "write earliest",
		"2024/03":                           "write earliest",
		"2024/03/150":                       "write earliest",
		"-7d":                               "how long ago",
		"":                                  "write earliest",
	} {
		_, err := syntax.ParseStart(text, now)
		require.ErrorContains(t, err, want, text)
	}
	_, err := syntax.UnixNano(now.AddDate(300, 0, 0))
	require.ErrorContains(t, err, "2262")
}

func TestABareNumberAsABoundPointsToUnixSeconds(t *testing.T) {
	_, err := syntax.ParseTimeOrAgo("1609459200", now)
	require.ErrorContains(t, err, "Unix seconds like @")
}

func TestOnlyABoundMayBeADuration(t *testing.T) {
	got, err := syntax.ParseTimeOrAgo("1w", now)
	require.NoError(t, err)
	require.Equal(t, now.AddDate(0, 0, -7), got)
	_, err = syntax.ParseTime("1w", now)
	require.Error(t, err)
}

func TestPrintedTimesParseBack(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		want := time.Unix(rng.Int64N(1<<33), 0).In(time.FixedZone("", (rng.IntN(105)-48)*900))
		for _, layout := range []string{time.RFC1123Z, time.UnixDate, "2006-01-02 15:04:05Z07:00", "Mon Jan _2 03:04:05 PM -0700 2006"} {
			got, err := syntax.ParseTime(want.Format(layout), now)
			require.NoError(t, err, want.Format(layout))
			require.True(t, want.Equal(got), "%s became %s", want.Format(layout), got)
		}
	}
}

// FuzzTime checks that the layouts of the first release keep their meaning.
func FuzzTime(f *testing.F) {
	for text := range timesInUTC {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := syntax.ParseTime(text, now)
		for _, layout := range []string{time.RFC3339Nano, time.DateOnly, "2006-01-02T15:04", "2006-01-02T15:04:05", "2006-01-02 15:04", time.DateTime} {
			if want, refused := time.ParseInLocation(layout, text, now.Location()); refused == nil && len(text) < 100 {
				require.NoError(t, err)
				require.True(t, want.Equal(got))
			}
		}
	})
}
