package benchkit

import (
	"errors"
	"slices"
)

// Closers are the functions that release what a benchmark has opened, in the order of opening.
type Closers []func() error

// Close calls them in reverse and returns all their errors.
func (c Closers) Close() (err error) {
	for _, release := range slices.Backward(c) {
		err = errors.Join(err, release())
	}
	return err
}
