// Package forward handles the services of log.v1 for a proxy's clients: it puts the data
// path together as gRPC services.
//
//	           ┌─▶ produce ──────────────┐
//	forward ───┼─▶ manage ───┬─▶ leader ─┼─▶ relay ─▶ nodes
//	           ├─▶ consumer ─┤           │
//	           └─▶ consume ──┴───────────┘
//	                  produce, consumer and consume note in session what a client has seen
//
// Package proxy makes one Forwarder, and registers it with a gRPC server that uses relay.Codec. Routing
// comes in as immutable route.Tables. The data path reports what it learns about the cluster through
// relay.Hints, and no call waits for that.
//
// The data path never decides which node leads, never dials, never encodes a record again, and
// never passes a client's metadata on.
package forward
