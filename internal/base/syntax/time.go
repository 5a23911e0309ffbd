package syntax

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const timeExamples = "a time like 2006-01-02 or 2006-01-02T15:04:05Z"

// errNotTime means that a text does not resemble a time. Other errors name the mistake in a time.
var errNotTime = errors.New("write now, or " + timeExamples)

// The patterns and layouts apply to text in upper case with single spaces.
var (
	// zonePattern matches a clock, and captures the name and the offset of the zone after it. An offset may begin
	// with a space in place of its sign, because that is what + means in a URL's query.
	zonePattern = regexp.MustCompile(`(\d:\d\d(?::\d\d(?:[.,]\d+)?)?(?: [AP]M\b)?)( ?[A-Z][A-Z_/]*)?((?: ?[+-]| )\d\d(?::?\d\d){0,2}\b)?( [A-Z]+$)?`)
	// yearLast matches date's default in the C locale, where the zone comes before the year.
	yearLast    = regexp.MustCompile(`^([A-Z]{3} [A-Z]{3} \d\d?) (\d\d?:.*) (\d{4})$`)
	unixSeconds = regexp.MustCompile(`^@(\d{1,11})(?:\.(\d{1,9}))?$`)
	// yearFirst matches a date like 2024/03/15, 2024/3/5 or 2024.03.15. Wherever the year comes first, the month comes next.
	yearFirst = regexp.MustCompile(`^(\d{4})(?:/(\d\d?)/|\.(\d\d?)\.|-(\d\d?)-)(\d\d?)([ T]|$)`)
	// dayOrMonthFirst matches a date like 01/02/2024, which is in January in some countries, and in February in others.
	dayOrMonthFirst = regexp.MustCompile(`^\d\d?[/.-]\d\d?[/.-](\d\d|\d{4})\b`)

	// layouts have no zone. Seconds may have a fraction.
	layouts = []string{
		time.DateTime, "2006-01-02T15:04:05", time.DateOnly, "2006-01-02 15:04", "2006-01-02T15:04",
		"Mon, 2 Jan 2006 15:04:05",  // date -R, HTTP
		"Mon Jan 2 2006 15:04:05",   // date in the C locale, once the year has moved
		"Mon Jan 2 2006 3:04:05 PM", // the same in en_US
		"Mon 2 Jan 2006 3:04:05 PM", // en_US with an older C library
		"Mon 2 Jan 2006 15:04:05",
		// Spreadsheets and people write these. The month's name leaves no doubt.
		"2 Jan 2006", "2 January 2006", "2-Jan-2006", "Jan 2, 2006", "January 2, 2006", "2 Jan 2006 15:04:05", "2 Jan 2006 15:04",
	}
)

// maxTimeBytes is more than any time needs. It bounds the work on other text.
const maxTimeBytes = 128

// ParseTime parses "now", RFC 3339, Unix seconds after an @, the forms that Python, PostgreSQL and date print,
// and dates that begin with the year or name the month, like 2024/03/15 and 15 Mar 2024.
// A time without a zone is in the zone of now. It is refused if that zone could not be loaded, or skips or repeats the time.
func ParseTime(text string, now time.Time) (time.Time, error) {
	if t, err := time.Parse(time.RFC3339Nano, text); err == nil {
		return t, nil
	}
	if len(text) > maxTimeBytes {
		return time.Time{}, errNotTime
	}
	text = strings.ToUpper(strings.Join(strings.Fields(text), " "))
	if text == "NOW" {
		return now, nil
	}
	if m := unixSeconds.FindStringSubmatch(text); m != nil {
		return time.Unix(digits(m[1]), digits((m[2] + "000000000")[:9])), nil
	}
	if dayOrMonthFirst.MatchString(text) {
		return time.Time{}, errors.New("the order of day and month differs between countries: begin with the year in four digits, like 2006-01-02 or 2006/01/02")
	}
	if m := yearFirst.FindStringSubmatch(text); m != nil {
		text = fmt.Sprintf("%s-%02d-%02d%s%s", m[1], digits(m[2]+m[3]+m[4]), digits(m[5]), m[6], text[len(m[0]):])
	}
	text, zone, err := cutZone(yearLast.ReplaceAllString(text, "$1 $3 $2"), now.Location())
	if err != nil {
		return time.Time{}, err
	}
	mistake := errNotTime
	for _, layout := range layouts {
		t, err := time.Parse(layout, text)
		if err == nil {
			isDateOnly := !strings.Contains(layout, ":")
			return inZone(t, zone, isDateOnly)
		}
		if e, ok := errors.AsType[*time.ParseError](err); ok && strings.HasSuffix(e.Message, "out of range") {
			mistake = errors.New("there is no such time" + e.Message)
		}
	}
	return time.Time{}, mistake
}

// cutZone returns text without its zone, and that zone or the fallback. time.Parse cannot do this: it takes an
// abbreviation that it does not know for UTC.
func cutZone(text string, fallback *time.Location) (string, *time.Location, error) {
	m := zonePattern.FindStringSubmatch(text)
	if m == nil {
		return text, fallback, nil
	}
	text = strings.Replace(text, m[0], m[1], 1)
	name := strings.TrimSpace(m[2])
	offset := strings.TrimSpace(m[3])
	isUTC := name == "Z" || name == "UTC" || name == "GMT"
	switch {
	case offset == "" && m[4] != "": // a second name may only explain an offset, as in +0100 CET
		return "", nil, errNotTime
	case name == "" && offset == "":
		return text, fallback, nil
	case offset == "" && isUTC:
		return text, time.UTC, nil
	case name != "": // also UTC+02, which POSIX and PostgreSQL place west of Greenwich, and most people east
		return "", nil, fmt.Errorf("the time zone %s is not supported, because names of zones can be ambiguous: write UTC or an offset like +01:00, as date -Iseconds does", name+offset)
	}
	hms := strings.ReplaceAll(strings.TrimLeft(offset, "+-"), ":", "") + "0000"
	hours := digits(hms[:2])
	minutes := digits(hms[2:4])
	seconds := digits(hms[4:6])
	if hours > 23 || minutes > 59 || seconds > 59 {
		return "", nil, fmt.Errorf("the zone offset %s is out of range: write one from -23:59 to +23:59", offset)
	}
	east := int(hours*3600 + minutes*60 + seconds)
	if offset[0] == '-' {
		east = -east
	}
	return text, time.FixedZone("", east), nil
}

// digits returns the value of a few digits that a pattern has matched.
func digits(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// ParseTimeOrAgo is ParseTime, but also takes a duration, which counts back from now.
func ParseTimeOrAgo(text string, now time.Time) (time.Time, error) {
	switch ago, err := ParseDuration(text); {
	case errors.Is(err, ErrDurationRange):
		return time.Time{}, err
	case err == nil && ago >= 0:
		return now.Add(-ago), nil
	}
	t, err := ParseTime(text, now)
	if errors.Is(err, errNotTime) {
		err = fmt.Errorf("%w, or Unix seconds like @1709283600, or how long ago, like 10m or 7d", err)
	}
	return t, err
}

// ParseDue parses when a job is due: a duration, or a time as in ParseTime. For a duration, at is nil.
func ParseDue(text string, now time.Time) (delay time.Duration, at *time.Time, _ error) {
	if delay, err := ParseDuration(text); errors.Is(err, ErrDurationRange) || err == nil && delay >= 0 {
		return delay, nil, err
	}
	t, err := ParseTime(text, now)
	if errors.Is(err, errNotTime) {
		err = errors.New("write a delay like 90s, 1h or 7d, or " + timeExamples + ", or Unix seconds like @1709283600")
	}
	if err != nil {
		return 0, nil, err
	}
	return 0, &t, nil
}

// UnixNano returns t as a record's timestamp, or an error if a timestamp cannot hold it.
func UnixNano(t time.Time) (int64, error) {
	if !time.Unix(0, t.UnixNano()).Equal(t) {
		return 0, errors.New("a record's time must be between 1677-09-22 and 2262-04-11")
	}
	return t.UnixNano(), nil
}
