package files

import (
	"errors"
	"io/fs"
	"strings"
)

// quotes are the pairs that can enclose a value: straight quotes, and the curly ones of word processors.
var quotes = []struct{ open, end string }{{`"`, `"`}, {`'`, `'`}, {"“", "”"}, {"‘", "’"}}

// Unquote returns a variable's value without the characters that a file of variables can add: a line end,
// spaces, and the quotes that docker run --env-file keeps.
func Unquote(value string) string {
	value = strings.TrimSpace(value)
	for _, q := range quotes {
		if inner, ok := strings.CutPrefix(value, q.open); ok {
			inner, ok = strings.CutSuffix(inner, q.end)
			if ok {
				return strings.TrimSpace(inner)
			}
		}
	}
	return value
}

// Cause returns an error of package os without its operation and path, for callers that name the file
// themselves. It returns any other error unchanged.
func Cause(err error) error {
	var pe *fs.PathError
	if errors.As(err, &pe) {
		return pe.Err
	}
	return err
}
