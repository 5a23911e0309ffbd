// Package balance decides which of several upstreams gets the next read.
//
// A Policy turns a list of candidates into a Picker. A Picker's list never changes, so the caller builds a
// new Picker when the candidates change. Build is cheap, and Pick neither blocks nor allocates, because both
// are on the path of a request.
//
// Invariant: Pick returns an index into its Picker's list, and never a candidate that the caller's function skip
// excludes. It succeeds whenever at least one candidate is not excluded. The exception is policy "leader", which has no
// candidates at all.
//
// The proxy's route.Table uses the package, and clients that balance for themselves may too. It never dials,
// never measures, and never learns which node leads.
//
// The package is promised to importers.
package balance
