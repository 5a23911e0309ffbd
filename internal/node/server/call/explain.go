package call

// Explain returns what the caller would get for an error, for a handler that goes on after it or has to judge it. A handler
// returns the error itself, since this result lacks the addresses of nodes.
func (c Caller) Explain(err error) error {
	errs := Errors{Address: func(string) string { return "" }, Catalog: c.guard.catalog, Logger: c.guard.logger}
	return errs.StatusFor(c, c.Grant.Method(), err)
}
