package monitoring

import (
	"regexp"
	"strings"
)

// A Selector is a metric in an expression, with its label matchers.
type Selector struct {
	Metric   string
	Matchers string // with braces; empty when there are none
}

func (s Selector) String() string { return s.Metric + s.Matchers }

var (
	// selector finds our metrics, and those of any Go program, by their prefixes.
	selector = regexp.MustCompile(`\b((?:logd|logproxy|grpc_server|grpc_client|go|process)_\w+|(?:job|instance):[\w:]+|up\b)(\{[^}]*\})?`)
	matcher  = regexp.MustCompile(`(\w+)\s*(?:=~|!~|!=|=)\s*"[^"]*"`)
	grouping = regexp.MustCompile(`\b(?:by|without|on|ignoring|group_right|group_left)\s*\(([^)]*)\)`)
	duration = regexp.MustCompile(`\[[^\]]*\]`)
	word     = regexp.MustCompile(`[A-Za-z_:][\w:]*`)
)

// Selectors returns the metrics of an expression, in order, each once.
func Selectors(expr string) (all []Selector) {
	seen := map[Selector]bool{}
	for _, m := range selector.FindAllStringSubmatch(expr, -1) {
		s := Selector{m[1], m[2]}
		if !seen[s] {
			seen[s] = true
			all = append(all, s)
		}
	}
	return all
}

// Labels returns the labels that the selector matches on.
func (s Selector) Labels() (all []string) {
	for _, m := range matcher.FindAllStringSubmatch(s.Matchers, -1) {
		all = append(all, m[1])
	}
	return all
}

// Groupings returns the labels by which an expression aggregates or joins.
func Groupings(expr string) (all []string) {
	for _, m := range grouping.FindAllStringSubmatch(expr, -1) {
		for l := range strings.SplitSeq(m[1], ",") {
			l = strings.TrimSpace(l)
			if l != "" {
				all = append(all, l)
			}
		}
	}
	return all
}

// Words returns the functions and operators of an expression: the words other than metrics and labels.
func Words(expr string) []string {
	for _, r := range []*regexp.Regexp{selector, duration, grouping} {
		expr = r.ReplaceAllString(expr, " ")
	}
	return word.FindAllString(expr, -1)
}

// Anchor returns the anchor of a heading, by GitHub's rules for plain headings.
func Anchor(heading string) string {
	var b strings.Builder
	for _, r := range strings.ToLower(heading) {
		switch {
		case r == ' ' || r == '-':
			b.WriteByte('-')
		case r >= 'a' && r <= 'z', r >= '0' && r <= '9', r == '_':
			b.WriteRune(r)
		}
	}
	return b.String()
}
