package replica

import "errors"

// fail records the first fatal fault. The goroutine that met the fault calls it and then ends. Run stops
// everything else.
func (s *shared) fail(err error) {
	if s.fatalOnce.CompareAndSwap(false, true) {
		if lost := lostRecords(s.cfg.ID, err); lost != nil {
			// Save the error: after a restart, the node would serve these records until it hears the
			// leader.
			err = errors.Join(lost, lost.Save(s.cfg.FS, s.cfg.Dir))
		}
		s.fatalErr = err
		close(s.fatal)
	}
}

// failHung is like r.fail, for a filesystem operation that hangs. The store ignores whatever that operation still does.
func (s *shared) failHung(err error) {
	close(s.hung) // first, so that Run does not wait for the operation when it stops Raft
	s.fail(err)
	s.store.ReportFatal(err)
}

// waitUnlessHung runs f and waits for it. It stops waiting when an operation hangs, because f may depend on
// that operation.
func (s *shared) waitUnlessHung(f func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
	case <-s.hung:
	}
}

// guard runs f on a new goroutine and returns its error. That protects the caller: the store ends f's goroutine on
// corruption or a fatal fault, and f never returns if an operation hangs. In those cases the error is errInterrupted or a
// *FatalError.
func (s *shared) guard(f func() error) error {
	result := make(chan error, 1) // capacity 1: f's goroutine never waits
	go func() {
		defer close(result)
		result <- f()
	}()
	select {
	case err, ok := <-result:
		if ok {
			return err
		}
	case <-s.hung:
	}
	if s.store != nil && !s.store.HasFailed() {
		return errInterrupted
	}
	<-s.fatal
	return &FatalError{Err: s.fatalErr}
}

// errInterrupted ends an operation that found new corruption.
var errInterrupted = errors.New("the log is corrupt")
