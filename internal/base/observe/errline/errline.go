// Package errline joins errors in one line, where errors.Join would put each on its own, and decides
// which errors are worth a line in the log.
package errline

import "strings"

// Errors is an error that wraps several. None of them is nil.
type Errors []error

// Error returns the texts of the errors with semicolons between them.
func (e Errors) Error() string {
	text := make([]string, len(e))
	for i, err := range e {
		text[i] = err.Error()
	}
	return strings.Join(text, "; ")
}

// Unwrap returns the errors.
func (e Errors) Unwrap() []error { return e }
