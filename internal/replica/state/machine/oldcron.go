package machine

import (
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
)

// keepCronTicks is part of a migration from format 4, whose releases combined the two day fields of a cron expression by another
// rule than a crontab. It gives each queue an expression with the same ticks.
func (s *topics) keepCronTicks(result *Result) {
	for _, name := range s.queues {
		was := s.consumers.Get(name).Cron
		if same := withSameTicks(was); same != was && len(same) <= record.MaxCron {
			c := s.consumers.Edit(name)
			s.charge(c.Creator, c.usage().negated())
			c.Cron = same
			s.charge(c.Creator, c.usage())
			result.touch(c)
		}
	}
}

// withSameTicks translates an expression of format 4. There, a date had to match both fields only if either had a bare star
// anywhere in its list. In a crontab, it must if either begins with a star.
//
//	0 0 */2 * mon   0 0 1-31/2 * mon
//	0 0 1,* * mon   0 0 * * mon
func withSameTicks(expression string) string {
	fields := strings.Fields(expression)
	if len(fields) != 5 {
		return expression
	}
	const day, weekday = 2, 4
	beginsWithStar := func(i int) bool { return fields[i][0] == '*' || fields[i][0] == '?' }
	hasBareStar := func(i int) bool {
		isBare := func(item string) bool { return slices.Contains([]string{"*", "?", "*/1", "?/1"}, item) }
		return slices.ContainsFunc(strings.Split(fields[i], ","), isBare)
	}
	neededBoth := hasBareStar(day) || hasBareStar(weekday)
	if needsBoth := beginsWithStar(day) || beginsWithStar(weekday); needsBoth == neededBoth {
		return expression
	}
	for i, all := range []string{day: "1-31", weekday: "0-6"} {
		switch {
		case all == "":
		case hasBareStar(i):
			fields[i] = "*"
		case beginsWithStar(i):
			fields[i] = all + fields[i][1:]
		}
	}
	return strings.Join(fields, " ")
}
