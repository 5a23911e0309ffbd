// Package cron finds the times of periodic jobs.
//
// A library parses the five fields and searches the calendar. It sees only wall times, written as UTC. This package applies
// the zone, since the library's search returns a repeated local time twice.
package cron

import (
	"errors"
	"fmt"
	"regexp"
	"sort"
	"strings"
	"time"

	gocron "github.com/netresearch/go-cron"

	"github.com/logd-io/logd/internal/base/syntax"
)

const (
	day         = 24 * time.Hour
	maxInterval = 366 * day
	// searchYears is the longest wait for a date that exists: a fifth Monday in February, across the year 2100.
	searchYears = 40
	allHours    = 1<<24 - 1
	// starBit is how the library marks a field that has a bare star anywhere in its list.
	starBit = 1 << 63
)

var (
	parser = gocron.MustNewParser(gocron.Minute | gocron.Hour | gocron.Dom | gocron.Month | gocron.Dow |
		gocron.Descriptor | gocron.Extended).WithMaxSearchYears(searchYears)
	// incomplete matches mistakes that the library would accept.
	incomplete = regexp.MustCompile(`(^|[ ,]),|,( |$)|[*?]-`)
)

// Schedule is a series of ticks, which fall on whole seconds. It is immutable.
type Schedule struct {
	interval time.Duration // of "@every", which has no calendar
	calendar *gocron.SpecSchedule
	zone     *time.Location
}

// Parse reads five fields, a name like "@daily", or "@every 10s". It refuses an expression that has no ticks.
func Parse(text string, zone *time.Location) (Schedule, error) {
	s := Schedule{zone: zone}
	var err error
	words := strings.Fields(strings.ToLower(text))
	if len(words) > 0 && words[0] == "@every" {
		s.interval, err = parseInterval(strings.Join(words[1:], " "))
	} else {
		s.calendar, err = parseCalendar(words)
	}
	if err != nil {
		return Schedule{}, fmt.Errorf(`%.80q: %w; write minute, hour, day, month and weekday, like "30 2 * * *", or an interval like "@every 10s"`, text, err)
	}
	return s, nil
}

func parseInterval(text string) (time.Duration, error) {
	d, err := syntax.ParseDuration(text)
	if err != nil || d < time.Second || d > maxInterval || d%time.Second != 0 {
		return 0, errors.New("the interval must be whole seconds, from 1s to 366d")
	}
	return d, nil
}

func parseCalendar(words []string) (*gocron.SpecSchedule, error) {
	text := strings.Join(words, " ")
	switch {
	case strings.Contains(text, "tz="):
		return nil, errors.New("the zone belongs in the setting cron_zone")
	case len(words) != 5 && !strings.HasPrefix(text, "@"):
		return nil, fmt.Errorf("it needs 5 fields, not %d", len(words))
	case incomplete.MatchString(text):
		return nil, errors.New("a list or a range lacks a number")
	}
	parsed, err := parser.Parse("TZ=UTC " + text)
	if err != nil {
		return nil, err
	}
	calendar, ok := parsed.(*gocron.SpecSchedule)
	if ok && len(words) == 5 {
		combineDays(calendar, words[2], words[4])
	}
	if !ok || calendar.Next(time.Unix(0, 0)).IsZero() {
		return nil, errors.New("no date matches it")
	}
	return calendar, nil
}

// combineDays applies a crontab's rule to the two day fields. If either begins with a star, a date must match both:
// "0 0 */2 * mon" ticks on the Mondays with an odd date. Otherwise one is enough: "0 0 1 * mon" ticks on the 1st and on Mondays.
// The library's own rule differs, since it does not count "*/2" as a star.
func combineDays(calendar *gocron.SpecSchedule, dayOfMonth, dayOfWeek string) {
	beginsWithStar := func(field string) bool { return field[0] == '*' || field[0] == '?' }
	calendar.DowOrDom = !beginsWithStar(dayOfMonth) && !beginsWithStar(dayOfWeek)
	calendar.Dom &^= starBit
	calendar.Dow &^= starBit
}

// Next returns the first tick after last. An interval counts from last.
//
// A local time that the clocks skip has its tick at the end of the gap. One that they repeat has a tick only the first time,
// unless the schedule covers every hour: a job for every minute must not stop for an hour.
func (s Schedule) Next(last time.Time) time.Time {
	if s.calendar == nil {
		return last.Truncate(time.Second).Add(s.interval)
	}
	next := last
	for wall := last.Add(s.offsetAt(last)); !next.After(last) && !wall.IsZero(); {
		wall = s.calendar.Next(wall)
		next = s.firstInstant(wall)
	}
	if s.calendar.Hour&allHours == allHours {
		return s.repeatBefore(last, next)
	}
	return next
}

// Latest returns the newest tick up to now. Next(last) must not be after now.
func (s Schedule) Latest(last, now time.Time) time.Time {
	first := s.Next(last)
	late := now.Sub(first)
	if s.calendar == nil {
		return first.Add(late.Truncate(s.interval))
	}
	// Visiting each tick would take too long after a pause of months.
	after := func(seconds int) time.Time { return first.Add(time.Duration(seconds) * time.Second) }
	return after(sort.Search(int(late/time.Second), func(seconds int) bool { return s.Next(after(seconds)).After(now) }))
}
