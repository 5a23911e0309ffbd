package syntax

import (
	"errors"
	"flag"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// A day, a week and a year have fixed lengths, so that a duration does not depend on the date or the time zone.
const (
	day  = 24 * time.Hour
	week = 7 * day
	year = 365 * day
)

// MaxDuration is the longest duration in whole years.
const MaxDuration = "292y"

// ErrDurationRange means that a duration is well formed, but does not fit a time.Duration.
var ErrDurationRange = errors.New("the duration exceeds the limit of " + MaxDuration)

var errDuration = errors.New(`write a number and a unit, like "300ms", "10s" or "1h"; the units are ns, us, ms, s, m (minutes), h, d, w and y`)

var (
	durationTerm = regexp.MustCompile(`^(\d+\.?\d*|\.\d+)(ns|us|µs|μs|ms|s|m|h|d|w|y)`)
	longUnits    = map[string]time.Duration{"d": day, "w": week, "y": year}
)

// ParseDuration is time.ParseDuration with the additional units d (24h), w (7d) and y (365d).
func ParseDuration(text string) (time.Duration, error) {
	text = strings.TrimSpace(text)
	if text == "0" || text == "+0" || text == "-0" {
		return 0, nil
	}
	text, negative := strings.CutPrefix(text, "-")
	if !negative {
		text = strings.TrimPrefix(text, "+")
	}
	var sum time.Duration
	for more := true; more; more = text != "" {
		term := durationTerm.FindStringSubmatch(text)
		if term == nil {
			return 0, errDuration
		}
		number := term[1]
		unit := term[2]
		factor := time.Duration(1)
		if long, ok := longUnits[unit]; ok {
			unit, factor = "h", long/time.Hour
		}
		d, err := time.ParseDuration(number + unit) // the pattern leaves overflow as the only error
		if err != nil || d > (math.MaxInt64-sum)/factor {
			return 0, ErrDurationRange
		}
		sum += d * factor
		text = text[len(term[0]):]
	}
	if negative {
		return -sum, nil
	}
	return sum, nil
}

// Duration returns d as people write it, like "30d", "1d12h" or "1m30s". It does not round. Only whole years use y.
func Duration(d time.Duration) string {
	if d == 0 {
		return "0s"
	}
	var text []byte
	if d < 0 {
		text = []byte("-")
		d = d.Abs()
	}
	take := func(unit time.Duration, name byte) {
		if d >= unit {
			text = append(strconv.AppendInt(text, int64(d/unit), 10), name)
			d %= unit
		}
	}
	if d%year == 0 {
		take(year, 'y')
	}
	take(day, 'd')
	take(time.Hour, 'h')
	take(time.Minute, 'm')
	if d > 0 {
		text = append(text, d.String()...)
	}
	return string(text)
}

// DurationVar is fs.DurationVar with the syntax of ParseDuration. The usage must name the value in backquotes.
func DurationVar(fs *flag.FlagSet, d *time.Duration, name string, value time.Duration, usage string) {
	*d = value
	fs.Var((*durationFlag)(d), name, usage)
}

// durationFlag is a flag.Getter.
type durationFlag time.Duration

func (f *durationFlag) Set(text string) error {
	d, err := ParseDuration(text)
	*f = durationFlag(d)
	return err
}

func (f *durationFlag) Get() any { return time.Duration(*f) }

func (f *durationFlag) String() string { return Duration(time.Duration(*f)) }
