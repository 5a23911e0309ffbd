package cron

import (
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // any node may lead, also one in a program or an image without zone files
)

var (
	// zoneName excludes other files of the system's zone directory, such as localtime, and other paths to a zone.
	zoneName = regexp.MustCompile(`^[A-Z][\w+-]*(/[A-Z][\w+-]*)*$`)
	// zones has a *time.Location for each name that was found, since loading one reads a file.
	zones sync.Map
)

// LoadZone returns the zone with an IANA name. "" stands for UTC. It refuses "Local", which may differ between nodes.
func LoadZone(name string) (*time.Location, error) {
	name = strings.TrimSpace(name)
	if name == "" || strings.EqualFold(name, "UTC") {
		return time.UTC, nil
	}
	if zone, ok := zones.Load(name); ok {
		return zone.(*time.Location), nil
	}
	if name != "Local" && zoneName.MatchString(name) {
		if zone, err := time.LoadLocation(name); err == nil {
			zones.Store(name, zone)
			return zone, nil
		}
	}
	return nil, fmt.Errorf(`%.80q is no known time zone; write an IANA name with its capitals, like "Europe/Berlin" or "UTC"`, name)
}

func (s Schedule) offsetAt(t time.Time) time.Duration {
	_, seconds := t.In(s.zone).Zone()
	return time.Duration(seconds) * time.Second
}

// firstInstant returns when the zone's clocks first reach or pass a wall time.
func (s Schedule) firstInstant(wall time.Time) time.Time {
	// No offset reaches a day, so these are from either side of a change of the clocks that affects wall.
	before := s.offsetAt(wall.Add(-day))
	after := s.offsetAt(wall.Add(day))
	for _, offset := range [...]time.Duration{before, after} {
		if t := wall.Add(-offset); s.offsetAt(t) == offset {
			return t
		}
	}
	gapEnd, _ := wall.Add(-before).In(s.zone).ZoneBounds()
	return gapEnd
}

// repeatBefore returns the first instant between last and next at which the clocks repeat a time of the calendar, or else next.
func (s Schedule) repeatBefore(last, next time.Time) time.Time {
	offset := s.offsetAt(last.Add(day)) // the clocks have gone back by then
	for wall := s.calendar.Next(last.Add(offset)); !wall.IsZero(); wall = s.calendar.Next(wall) {
		t := wall.Add(-offset)
		if !t.Before(next) {
			break
		}
		if s.offsetAt(t) == offset {
			return t
		}
	}
	return next
}
