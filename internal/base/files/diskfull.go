package files

import (
	"errors"
	"slices"
	"strings"
	"syscall"
)

var causes = []error{syscall.ENOSPC, syscall.EDQUOT}

// IsDiskFull reports whether err means that the disk or the user's quota is full.
func IsDiskFull(err error) bool {
	return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
}

// MentionsDiskFull is [IsDiskFull] for an error that keeps only the text of its cause, as Raft's error for a failed checkpoint does.
func MentionsDiskFull(err error) bool {
	return err != nil && slices.ContainsFunc(causes, func(cause error) bool { return strings.Contains(err.Error(), cause.Error()) })
}
