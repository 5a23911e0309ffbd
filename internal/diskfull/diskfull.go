// Package diskfull recognises the errors of a full disk. It is separate from vfs because the proxy must not import the
// storage packages.
package diskfull

import (
	"errors"
	"slices"
	"strings"
	"syscall"
)

var causes = []error{syscall.ENOSPC, syscall.EDQUOT}

// Is reports whether err means that the disk or the user's quota is full.
func Is(err error) bool {
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// IsInText is [Is] for an error that keeps only the text of its cause, as Raft's error for a failed checkpoint does.
func IsInText(err error) bool {
	return err != nil && slices.ContainsFunc(causes, func(cause error) bool { return strings.Contains(err.Error(), cause.Error()) })
}
