package replica

import "context"

// ProposeEntry commits an entry that no call of a running cluster makes, such as one of an import.
func (r *Replica) ProposeEntry(ctx context.Context, data []byte) error {
	_, err := r.engine.Load().Propose(ctx, data, "a test's entry")
	return err
}
