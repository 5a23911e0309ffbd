// Package route is all that the proxy's control path and data path share: the leader, the readable followers,
// and the connections to them.
//
// Invariant: a published Table and its contents never change. Control builds a new one instead. A request
// loads one Table and can wait for a newer one. Retries and streams move on to the newer one.
//
// Control publishes tables. The data path and package proxy load them. This package decides nothing: it never
// ejects, dials or compares terms.
package route
