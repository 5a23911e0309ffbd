package planted

// Dispatch lists the bugs for pkg/replica/dispatch.
type Dispatch struct {
	// NoReadIndex: a leader delivers without asking whether it still leads.
	NoReadIndex bool
	// ConfirmEarly: an acknowledgement is confirmed before it is committed.
	ConfirmEarly bool
	// CommitOnDelivery: a cursor commits a record when it delivers it.
	CommitOnDelivery bool
}
