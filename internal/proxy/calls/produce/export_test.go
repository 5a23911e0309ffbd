package produce

// IsStalled returns whether an appender has noted that its leader makes no progress. A test that breaks a leader waits
// for IsStalled before it produces, since until then the appender may still send records.
func (svc *Service) IsStalled() bool {
	return svc.hasAppender(func(a *appender) bool { return a.stalledSince != 0 })
}

// IsFirstInDoubt returns whether the first batch of an epoch has no outcome yet. If the log forgets the producer at
// that time, it treats a resent copy of the batch as new.
func (svc *Service) IsFirstInDoubt() bool {
	return svc.hasAppender(func(a *appender) bool { return len(a.inflight) > 0 && a.inflight[0].first == 0 })
}

func (svc *Service) hasAppender(matches func(*appender) bool) bool {
	svc.mu.RLock()
	defer svc.mu.RUnlock()
	for _, a := range svc.appenders {
		a.mu.Lock()
		found := matches(a)
		a.mu.Unlock()
		if found {
			return true
		}
	}
	return false
}
