package cron_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/cron"
)

const layout = "2006-01-02T15:04Z07:00"

func TestTicks(t *testing.T) {
	// The first time of each series is its start.
	for name, c := range map[string]struct{ text, zone, series string }{
		"spaces and capitals":  {" 30\t2  * * Mon-FRI\r\n", "utc", "2027-01-01T02:30Z 2027-01-04T02:30Z"},
		"7 is Sunday":          {"0 0 * * 7", "", "2027-01-01T00:00Z 2027-01-03T00:00Z"},
		"day or weekday":       {"0 0 13 * 5", "", "2027-01-01T00:00Z 2027-01-08T00:00Z 2027-01-13T00:00Z"},
		"first Sunday":         {"0 0 1-7 * */7", "", "2027-01-01T00:00Z 2027-01-03T00:00Z 2027-02-07T00:00Z"},
		"odd Mondays":          {"0 0 */2 * 1", "", "2027-01-01T00:00Z 2027-01-11T00:00Z 2027-01-25T00:00Z 2027-02-01T00:00Z"},
		"weekly":               {"@weekly", "", "2027-01-01T00:00Z 2027-01-03T00:00Z 2027-01-10T00:00Z"},
		"monthly":              {"@monthly", "", "2027-01-01T00:00Z 2027-02-01T00:00Z"},
		"leap day on a Sunday": {"0 0 29 2 */7", "", "2088-02-29T00:00Z 2128-02-29T00:00Z"},
		"last day":             {"0 0 L * *", "", "2027-01-31T00:00Z 2027-02-28T00:00Z"},
		"second Tuesday":       {"0 0 * * TUE#2", "", "2027-01-01T00:00Z 2027-01-12T00:00Z"},
		"leap day":             {"0 0 29 2 *", "", "2096-02-29T00:00Z 2104-02-29T00:00Z"},
		"interval":             {"@every 1d", "Europe/Berlin", "2027-03-27T09:07+01:00 2027-03-28T10:07+02:00"},
		"skipped time":         {"15,30 2 * * *", "Europe/Berlin", "2027-03-27T02:30+01:00 2027-03-28T03:00+02:00 2027-03-29T02:15+02:00"},
		"skipped midnight":     {"@daily", "America/Havana", "2027-03-13T00:00-05:00 2027-03-14T01:00-04:00 2027-03-15T00:00-04:00"},
		"skipped half hour":    {"15 2 * * *", "Australia/Lord_Howe", "2027-10-02T02:15+10:30 2027-10-03T02:30+11:00"},
		"repeated time":        {"30 2 * * *", "Europe/Berlin", "2027-10-30T02:30+02:00 2027-10-31T02:30+02:00 2027-11-01T02:30+01:00"},
		"start in a repeat":    {"30 1 * * *", "America/New_York", "2027-11-07T01:10-05:00 2027-11-08T01:30-05:00"},
		"hourly in a gap":      {"@hourly", "Europe/Berlin", "2027-03-28T01:00+01:00 2027-03-28T03:00+02:00 2027-03-28T04:00+02:00"},
		"every hour in a repeat": {"*/30 * * * *", "Europe/Berlin",
			"2027-10-31T02:00+02:00 2027-10-31T02:30+02:00 2027-10-31T02:00+01:00 2027-10-31T02:30+01:00 2027-10-31T03:00+01:00"},
	} {
		zone, err := cron.LoadZone(c.zone)
		require.NoError(t, err, name)
		s, err := cron.Parse(c.text, zone)
		require.NoError(t, err, name)
		series := strings.Fields(c.series)
		at, err := time.Parse(layout, series[0])
		require.NoError(t, err, name)
		for _, want := range series[1:] {
			at = s.Next(at)
			require.Equal(t, want, at.In(zone).Format(layout), name)
		}
	}
}

// Each pair of day fields is compared with a crontab's rule, day by day.
func TestDayFieldsCombineAsInACrontab(t *testing.T) {
	always := func(int) bool { return true }
	daysOfMonth := map[string]func(int) bool{
		"*": always, "?": always, "*/1": always, "1-31": always, "5,*": always,
		"*/2":    func(d int) bool { return d%2 == 1 },
		"1-31/2": func(d int) bool { return d%2 == 1 },
		"*/10,4": func(d int) bool { return d%10 == 1 || d == 4 },
		"4,*/10": func(d int) bool { return d%10 == 1 || d == 4 },
		"1-7":    func(d int) bool { return d <= 7 },
	}
	daysOfWeek := map[string]func(int) bool{
		"*": always, "?": always, "0-6": always, "1,*": always,
		"*/7":     func(d int) bool { return d == 0 },
		"*/2":     func(d int) bool { return d%2 == 0 },
		"0-6/2":   func(d int) bool { return d%2 == 0 },
		"mon":     func(d int) bool { return d == 1 },
		"fri,sun": func(d int) bool { return d == 5 || d == 0 },
	}
	start := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	for dayOfMonth, isDayOfMonth := range daysOfMonth {
		for dayOfWeek, isDayOfWeek := range daysOfWeek {
			text := fmt.Sprintf("0 0 %s * %s", dayOfMonth, dayOfWeek)
			s, err := cron.Parse(text, time.UTC)
			require.NoError(t, err)
			needsBoth := strings.ContainsAny(dayOfMonth[:1]+dayOfWeek[:1], "*?")
			last := start
			for i := range 200 {
				date := start.AddDate(0, 0, 1+i)
				a, b := isDayOfMonth(date.Day()), isDayOfWeek(int(date.Weekday()))
				if needsBoth && a && b || !needsBoth && (a || b) {
					last = s.Next(last)
					require.Equal(t, date, last.UTC(), text)
				}
			}
		}
	}
}

func TestARefusalHasTheValueAndAnExample(t *testing.T) {
	for text, why := range map[string]string{
		" ": "5 fields, not 0", "0 0 12 * * ?": "5 fields, not 6", "61 * * * *": "above maximum", "*/0 * * * *": "positive",
		"0 0 30 2 *": "no date", "@manual": "no date", "@reboot": "unrecognized", ", * * * *": "lacks a number", "*-5 * * * *": "lacks a number",
		"CRON_TZ=Asia/Tokyo 0 6 * * *": "cron_zone", "@every": "from 1s", "@every 1500ms": "whole seconds", "@every -1s": "from 1s", "@every 367d": "366d",
	} {
		_, err := cron.Parse(text, time.UTC)
		for _, want := range []string{fmt.Sprintf("%q", text), why, `like "30 2 * * *"`} {
			require.ErrorContains(t, err, want)
		}
	}
	for _, name := range []string{"Local", "localtime", "Berlin", "Europe", "europe/berlin", "Europe//Berlin", "+01:00"} {
		_, err := cron.LoadZone(name)
		require.ErrorContains(t, err, fmt.Sprintf("%q", name))
		require.ErrorContains(t, err, `like "Europe/Berlin"`)
	}
}

// checkSeries requires that the ticks of a valid expression rise, and that Latest finds each of them.
func checkSeries(t *testing.T, text string, start time.Time) (isValid bool) {
	zone, err := cron.LoadZone("Europe/Berlin")
	require.NoError(t, err)
	s, err := cron.Parse(text, zone)
	if err != nil {
		return false
	}
	tick := s.Next(start)
	for range 5 {
		next := s.Next(tick)
		require.True(t, next.After(tick), "%q after %s", text, tick)
		for _, now := range []time.Time{tick, next.Add(-time.Millisecond)} {
			require.Equal(t, tick.UTC(), s.Latest(start, now).UTC(), "%q from %s", text, start)
		}
		tick = next
	}
	return true
}

func TestRandomSeriesAroundChangesOfTheClocks(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	items := strings.Fields("* * * * * * * * 0 2 2 1-3 */2 */20 5,7 31 L ? - 3#5")
	changes := []time.Time{time.Date(2027, 3, 28, 1, 0, 0, 0, time.UTC), time.Date(2027, 10, 31, 1, 0, 0, 0, time.UTC)}
	valid := 0
	for i := range 600 {
		text := ""
		for range 5 {
			text += items[random.IntN(len(items))] + " "
		}
		if checkSeries(t, text, changes[i%2].Add(time.Duration(random.IntN(9000)-6000)*time.Second)) {
			valid++
		}
	}
	require.Greater(t, valid, 100)
}

func FuzzParse(f *testing.F) {
	for _, text := range []string{"30 2 * * *", "@every 10s", "@weekly", "*/5 22-2 LW jan,jul fri#L"} {
		f.Add(text, uint32(1_800_000_000))
	}
	f.Fuzz(func(t *testing.T, text string, start uint32) { checkSeries(t, text, time.Unix(int64(start), 0)) })
}
