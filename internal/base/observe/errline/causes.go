package errline

import (
	"crypto/x509"
	"errors"
	"fmt"
)

// maxCauses bounds the memory of Causes, and the lines that its caller logs.
const maxCauses = 16

// Causes remembers the innermost errors of a series of failures, so that a caller can log each cause once. Logging
// only the first failure is not enough: it is often harmless, while a later cause persists. The zero value is ready to
// use.
type Causes struct{ seen map[string]bool }

// Add reports whether err has a cause that no earlier error had.
func (c *Causes) Add(err error) (isNew bool) {
	switch err := err.(type) { //nolint:errorlint // Add walks the error tree itself
	case interface{ Unwrap() []error }:
		for _, cause := range err.Unwrap() {
			if c.Add(cause) {
				isNew = true
			}
		}
		return isNew
	case interface{ Unwrap() error }:
		if cause := err.Unwrap(); cause != nil {
			return c.Add(cause)
		}
	}
	cause := err.Error()
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok {
		cause = fmt.Sprint("certificate ", invalid.Reason) // the text has the current time
	}
	if c.seen[cause] || len(c.seen) == maxCauses {
		return false
	}
	if c.seen == nil {
		c.seen = map[string]bool{}
	}
	c.seen[cause] = true
	return true
}
