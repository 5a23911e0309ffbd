// Package control decides where requests go. It builds route.Tables from discovery sources, the nodes' own
// views and failed requests.
//
// One goroutine owns all state, and the others only send it messages. Control watches every node of a small
// cluster, so it learns of a new leader from the first node that knows. In a large cluster it watches at
// least Config.WatchLimit nodes.
//
// Invariants:
//
//   - Control pins Config.ClusterID, or the first uuid that it receives of a cluster that continues Config.FormerID.
//     A node of another cluster is logged as an error and gets no request. A node serves reads only after it has named its cluster on the present connection.
//     Produces do not wait for that: every call names its cluster, and a node of another cluster refuses it.
//     The pin changes only if it proves to be a corrupt copy, before any call was served (pin.go).
//   - The term of published tables never falls, and within a term the leader never changes to another node.
//     The exception is a node that runs on an older copy of its disk (X2 in pkg/proxy/DESIGN.md).
//     Gossip affects neither term nor leader: discovery supplies only addresses.
//   - A table without a leader means that none is known or reachable, and produces are held. A wrong leader
//     only costs time: the node refuses the call, and Raft commits nothing that it should not.
//   - A table has no leader and no followers until a view has shown the cluster's protocol. A node that is too old
//     gets no request (X26).
//   - Ejection, avoiding a slow follower (slow.go) and any other distrust leave at least one follower.
//
// When the leader dies, the views still name it until one with a higher term names another node. Every node
// pushes a view as soon as it votes or learns of a leader. A broken connection (refused or reset) takes the
// leader out of the table earlier, and produces are held. They continue at once if the connection returns and
// no new leader was elected. A watch that only stalls does not remove the leader, since the data path may
// still work. If a leader reports that it is draining or no longer leads its term, control believes it at
// once.
//
// Known limit: a node with a higher term and no leader makes the proxy hold produces, even if that node is
// cut off from its peers and no other node knows the term. Pre-vote keeps a node from raising its term alone.
//
// Package proxy runs Control. The data path sends it hints through its own interfaces, relay.Hints and
// consume.SpeedHints. If Control stops, requests keep using the last table. Control never carries a request.
package control
