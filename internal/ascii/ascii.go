// Package ascii checks whether a text is usable as a single word in a line, a path or a header.
package ascii

import "strings"

// IsVisible reports whether s has only printable ASCII without spaces. That holds for "".
func IsVisible(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' })
}
