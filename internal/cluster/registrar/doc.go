// Package registrar keeps a node or a proxy registered in a serverset, a directory of members in ZooKeeper,
// while the process is ready.
//
// Invariant: the member exists only while the process is ready. If ZooKeeper cannot be reached, the
// member stays until its session times out. Failures are counted, logged and tried again, and
// never affect the process.
//
// The process makes a Registrar with Open and tells it whether it is ready. Package zk
// reads serversets, for proxies.
package registrar
