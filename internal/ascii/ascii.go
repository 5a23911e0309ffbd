// Package ascii says whether a text can stand as one word in a line, a path or a header.
package ascii

import "strings"

// IsVisible reports whether s has only printable ASCII without spaces. That holds for "".
func IsVisible(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' })
}
