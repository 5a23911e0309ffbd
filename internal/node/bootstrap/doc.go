// Package bootstrap makes storage nodes without state agree, once, on the uuid and the first
// configuration of their cluster.
//
// If two nodes bootstrapped different lists of servers, that would be a split brain that Raft
// cannot see. So no node bootstraps based on gossip alone. The initiator is the node with the
// smallest id among exactly bootstrap_expect nodes without state. It chooses a uuid and asks each
// of the others for a promise to (uuid, list). When it has all promises, it bootstraps itself,
// and the others learn the configuration by replication.
//
// Invariants:
//
//	F1  A node makes one promise, ever. The promise is on disk before another
//	    node hears of it. The initiator makes its own promise first.
//	F2  Only the initiator of a promise bootstraps, exactly that list under
//	    exactly that uuid, and only after every server on the list has promised.
//	F3  A node with state makes no promise and does not bootstrap.
//
// From F1 and F2 follows: two bootstraps that share a server are the same one.
//
// The agent calls this package and passes it the network, Raft and gossip as small interfaces.
// The server passes requests for promises on to Grant, after it has checked that a request comes
// from its initiator. The package never removes a promise by itself: Forget is for operators.
//
// Importable, not promised.
package bootstrap
