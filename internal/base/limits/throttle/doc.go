// Package throttle limits how much each principal produces, reads and asks per second.
//
// Rates are counted by principal, so a principal above its rate does not slow down others. A stream above the rate has
// to wait, which keeps its messages in order. A single call is refused before it does anything, because a waiting call
// would keep its data in memory. The error says when the client may try again. Reads are counted afterwards, when
// their size is known. A principal that has read too much waits before its next read.
//
// Each rate allows bursts of one second's worth, and of at least [minBurstBytes] bytes, so that one
// message always fits.
//
// Invariant: the memory for principals is bounded. A principal is forgotten only when it is idle and its token buckets
// are full. If there are too many principals, the new ones share one account for each pattern.
//
// The rates can be changed at any time. Without rates, a *Throttle costs one atomic load, and a
// nil one a comparison.
//
// The server of a node and the proxy use the package. It starts no goroutine.
package throttle
