package syntax

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// inZone returns the instant at which the clocks of zone show wall, whose own zone is UTC. It refuses a time that they skip or
// repeat, where time.Date would pick an instant. A date stands for the first instant of its day, which need not be midnight.
func inZone(wall time.Time, zone *time.Location, isDate bool) (time.Time, error) {
	if zone == time.Local && zone.String() == "UTC" { // also the name after a failure to load the zone
		if err := checkSystemIsUTC("/etc/localtime"); err != nil {
			return time.Time{}, err
		}
	}
	// No offset reaches a day, so these two lie on either side of a change of the clocks that affects wall.
	before := wall.AddDate(0, 0, -1).In(zone)
	after := wall.AddDate(0, 0, 1).In(zone)
	first, isFirstShown := withOffsetOf(before, wall)
	second, isSecondShown := withOffsetOf(after, wall)
	refuse := func(verb string) (time.Time, error) {
		text := wall.Format("2006-01-02T15:04:05.999999999")
		return time.Time{}, fmt.Errorf("the local clocks %s this time when they change: write it with its offset, %s or %s",
			verb, text+before.Format("-07:00"), text+after.Format("-07:00"))
	}
	isRepeated := isFirstShown && isSecondShown && !first.Equal(second)
	switch {
	case isRepeated && !isDate:
		return refuse("repeat")
	case isFirstShown:
		return first, nil
	case isSecondShown:
		return second, nil
	}
	if change, _ := first.ZoneBounds(); isDate && change.Day() == wall.Day() {
		return change, nil
	}
	return refuse("skip")
}

// withOffsetOf returns wall with the offset and zone of other, and whether the zone has that offset then.
func withOffsetOf(other, wall time.Time) (time.Time, bool) {
	_, offset := other.Zone()
	t := wall.Add(-time.Duration(offset) * time.Second).In(other.Location())
	_, actual := t.Zone()
	return t, actual == offset
}

// utcName matches the names of UTC, and POSIX rules like UTC0 that amount to it.
var utcName = regexp.MustCompile(`(?i)^(|Z|(.*/)?(UTC|GMT)|([A-Z]{3,}|<[^>]+>)[+-]?00?(:00){0,2})$`)

// checkSystemIsUTC returns an error if TZ, or else the system's zone file, asks for another zone than UTC. The caller has found that
// Go uses UTC, which it silently does for a zone that it cannot load.
func checkSystemIsUTC(zoneFile string) error {
	const remedy = "set TZ to a name like Europe/Berlin or UTC, or write the time with an offset like +01:00"
	tz, isSet := os.LookupEnv("TZ")
	if name := strings.TrimPrefix(tz, ":"); isSet && name != zoneFile {
		if utcName.MatchString(name) {
			return nil
		}
		return fmt.Errorf("the local time zone TZ=%q is unknown: %s", tz, remedy)
	}
	if _, err := os.Lstat(zoneFile); os.IsNotExist(err) { // such a system runs on UTC
		return nil
	}
	if target, err := os.Readlink(zoneFile); err == nil && utcName.MatchString(filepath.Base(target)) {
		return nil
	}
	return fmt.Errorf("the local time zone in %s cannot be read: %s", zoneFile, remedy)
}
