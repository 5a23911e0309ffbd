package produce

// IsStalled returns whether an appender has noted that its leader makes no progress. A test that
// breaks a leader and then produces waits for it, since earlier records may still be sent.
func (svc *Service) IsStalled() bool {
	svc.mu.RLock()
	defer svc.mu.RUnlock()
	for _, a := range svc.appenders {
		a.mu.Lock()
		stalled := a.stalled != 0
		a.mu.Unlock()
		if stalled {
			return true
		}
	}
	return false
}

// IsFirstInDoubt returns whether the first batch of an epoch has no outcome yet. If a log forgets
// the producer then, it takes the batch for new when it comes again.
func (svc *Service) IsFirstInDoubt() bool {
	svc.mu.RLock()
	defer svc.mu.RUnlock()
	for _, a := range svc.appenders {
		a.mu.Lock()
		doubt := len(a.inflight) > 0 && a.inflight[0].first == 0
		a.mu.Unlock()
		if doubt {
			return true
		}
	}
	return false
}
