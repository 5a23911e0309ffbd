// Package relay has the code that produces and reads share to pass a client's call to nodes.
//
//   - Relay holds their common inputs: the routing table, the principal of a call, the rates, and the state
//     of the proxy's shutdown.
//   - Messages pass as bytes: the codec of both gRPC ends leaves them encoded.
//   - A call to a node names its principal and its cluster. It carries no other metadata from the client.
//   - Retries are paid for out of a Budget.
//   - A client gets a node's refusal as an error of pkg/apierr, and never a node's address.
//   - NoteServed records which node served a call, for the proxy's metrics and access log.
//
// It makes no calls by itself.
package relay
