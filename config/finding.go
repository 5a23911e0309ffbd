package config

import (
	"errors"
	"fmt"
	"io/fs"
)

// Finding is a problem with a file that a setting names.
type Finding struct {
	Path string // the HCL path of the setting
	Err  error
}

// Findings is a list of problems.
type Findings []Finding

// Err returns the findings as one error, or nil if there are none.
func (f Findings) Err() error {
	errs := make([]error, len(f))
	for i, one := range f {
		errs[i] = fmt.Errorf("%s: %w", one.Path, one.Err)
	}
	return errors.Join(errs...)
}

// Found returns the findings as an *Error that says where each affected setting was set, or nil if there are none.
func (c *Node) Found(f Findings) error { return c.origins.found(f, c.sources) }

// Found does the same as Node.Found for a proxy.
func (c *Proxy) Found(f Findings) error { return c.origins.found(f, c.sources) }

func (o origins) found(f Findings, from sources) error {
	if len(f) == 0 {
		return nil
	}
	e := &Error{files: from}
	for _, one := range f {
		e.Problems = append(e.Problems, o.problem(one.Path, "%v%s", one.Err, advice(one.Err)))
	}
	return e
}

// advice returns what to do about a file that cannot be opened.
func advice(err error) string {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "; put it there, or change the setting"
	case errors.Is(err, fs.ErrPermission):
		return "; run the check as the program's user, which must be able to read the file"
	}
	return ""
}
