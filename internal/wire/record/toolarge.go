package record

import "errors"

// tooLargeError marks the refusal of a record for its size.
type tooLargeError struct{ error }

func (e tooLargeError) Unwrap() error { return e.error }

// TooLarge returns an error that wraps an *InvalidError, and for which IsTooLarge holds.
func TooLarge(field, why string) error { return tooLargeError{&InvalidError{field, why}} }

// IsTooLarge reports whether err refuses a record or a Kafka batch because it exceeds the size limit.
func IsTooLarge(err error) bool { return errors.As(err, new(tooLargeError)) }

// restate returns an error that is or wraps an *InvalidError, and for which IsTooLarge holds if it does for cause.
func restate(cause error, field, why string) error {
	invalid := &InvalidError{field, why}
	if IsTooLarge(cause) {
		return tooLargeError{invalid}
	}
	return invalid
}
