// Package recorderr turns the errors of package record into the errors that clients get.
package recorderr

import (
	"errors"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// ToAPI returns an apierr.Invalid if err wraps a *record.InvalidError, and otherwise err.
func ToAPI(err error) error {
	if e, ok := errors.AsType[*record.InvalidError](err); ok {
		return apierr.Invalid{Field: e.Field, Why: e.Why, IsTooLarge: record.IsTooLarge(err)}
	}
	return err
}

// Refusal returns the apierr.Invalid for an error from parsing or checking a request. It names the given field, unless
// err names a field itself.
func Refusal(field string, err error) error {
	if _, ok := errors.AsType[*record.InvalidError](err); ok {
		return ToAPI(err)
	}
	if e, ok := errors.AsType[*record.StructureError](err); ok && e.Err != nil {
		// Alone, a text such as "unexpected EOF" would read like a broken connection.
		return apierr.Invalid{Field: field, Why: "malformed: " + err.Error()}
	}
	return apierr.Invalid{Field: field, Why: err.Error(), IsTooLarge: record.IsTooLarge(err)}
}
