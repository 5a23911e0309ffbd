package syntax

import "strings"

// IsVisible reports whether s has only printable ASCII without spaces. That holds for "".
func IsVisible(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' })
}

// Distance returns the number of positions at which the bytes of a and b differ. A missing byte differs.
func Distance(a, b string) int {
	n := max(len(a), len(b))
	for i := range min(len(a), len(b)) {
		if a[i] == b[i] {
			n--
		}
	}
	return n
}
