package authz

// CachedDecisions returns how many decisions are cached.
func CachedDecisions(a *Authorizer) int {
	p := a.current.Load().policy
	p.mu.RLock()
	defer p.mu.RUnlock()
	return len(p.cache)
}
