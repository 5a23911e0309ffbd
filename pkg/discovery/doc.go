// Package discovery defines how a proxy finds the storage nodes.
//
// Invariant: a Source sends complete sets of nodes, each sorted by address and id and without duplicates.
// After a failure it sends nothing, rather than a smaller set, so that the last set stays in use.
//
// The proxy's control package runs the sources and merges their sets. A source knows only addresses: the proxy asks
// the nodes themselves for the leader and for their health.
//
// The package is promised to importers. Its sources are packages of their own: serf (gossip),
// static (a list), dns (a name) and zk (a serverset in ZooKeeper).
package discovery
