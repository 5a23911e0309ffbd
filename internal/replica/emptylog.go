package replica

import "github.com/logd-io/logd/pkg/apierr"

// EmptyLogError refuses a cluster's first record, since its bucket may hold the log that its disks have lost. Nothing was appended.
type EmptyLogError struct {
	Why       string
	IsPending bool // the node has yet to judge its bucket
}

func (e *EmptyLogError) Error() string { return e.Why }

// Is makes a pending refusal an apierr.Draining, as are the other refusals of a leader that is still starting.
func (e *EmptyLogError) Is(target error) bool { return e.IsPending && target == apierr.Draining{} }

// checkEmptyLog returns an *EmptyLogError or nil.
func (e *engine) checkEmptyLog() error {
	if why, isPending := e.packer.EmptyLogRefusal(); why != "" {
		return &EmptyLogError{Why: why, IsPending: isPending}
	}
	return nil
}
