package coordinator

import (
	"regexp"
	"regexp/syntax"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/kafkaerr"
)

// Each of a group's patterns is matched against all topics, so these limits bound the time of a step.
const (
	maxPatternSize = 8 << 10 // its bytes, and its terms after repetitions are expanded
	maxPatterns    = 64      // different ones in a group
)

// compilePattern returns a test of whether a pattern matches a whole name.
func compilePattern(pattern string) (func(name string) bool, error) {
	refusal := func(why any) error {
		return kafkaerr.New(kerr.InvalidRegularExpression, "the pattern %.100q must be RE2, with at most %d bytes and terms: %v", pattern, maxPatternSize, why)
	}
	if len(pattern) > maxPatternSize {
		return nil, refusal("shorten it")
	}
	parsed, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return nil, refusal(err)
	}
	if countTerms(parsed) > maxPatternSize {
		return nil, refusal("lower the counts of its repetitions")
	}
	compiled, err := regexp.Compile(`^(?:` + pattern + `)$`)
	if err != nil {
		// An open \Q has quoted the end.
		compiled, err = regexp.Compile(`^(?:` + pattern + `\E)$`)
	}
	if err != nil {
		return nil, refusal(err)
	}
	return compiled.MatchString, nil
}

func countTerms(re *syntax.Regexp) int {
	if re.Op == syntax.OpLiteral {
		return len(re.Rune)
	}
	terms := 0
	for _, sub := range re.Sub {
		terms += countTerms(sub)
	}
	if re.Op == syntax.OpRepeat {
		terms *= max(re.Min, re.Max, 1)
	}
	return 1 + terms
}

// checkPatterns refuses a pattern beyond maxPatterns. replaced is as in checkFits.
func (g *group) checkPatterns(pattern string, replaced *member) error {
	patterns := map[string]bool{pattern: true}
	for _, m := range g.members.rows {
		if m != replaced {
			patterns[m.Subscription.Pattern] = true
		}
	}
	delete(patterns, "")
	if len(patterns) > maxPatterns {
		return kafkaerr.New(kerr.GroupMaxSizeReached, "the group's members have %d different patterns, which is the limit; split the group", maxPatterns)
	}
	return nil
}

// matcher resolves patterns during one computation of the targets.
type matcher struct {
	topics  *catalog.Catalog
	matches map[string][]string // by pattern
}

// topicsOf returns the topics that a member's pattern matches, and that it may read.
func (x matcher) topicsOf(m *member) (names []string) {
	if m.Subscription.Pattern == "" {
		return nil
	}
	if m.reader == nil {
		// A new leader does not know the member's permissions yet. With its present topics, every target stays as it is.
		for _, t := range x.topics.NamePartitions(m.Target) {
			names = append(names, t.Topic)
		}
		return names
	}
	canRead := m.reader.Readable()
	for _, name := range x.match(m.Subscription.Pattern) {
		if canRead(name) {
			names = append(names, name)
		}
	}
	return names
}

func (x matcher) match(pattern string) []string {
	names, isKnown := x.matches[pattern]
	if isKnown {
		return names
	}
	isMatch, err := compilePattern(pattern)
	if err != nil {
		return nil // Beat.check lets no such pattern in
	}
	for name := range x.topics.BareNames() {
		if isMatch(name) {
			names = append(names, name)
		}
	}
	x.matches[pattern] = names
	return names
}
