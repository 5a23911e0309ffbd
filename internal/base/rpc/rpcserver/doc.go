// Package rpcserver is a gRPC server on HTTP/2 frames. It runs the handlers and interceptors that grpc-go generates or
// defines, at a lower cost for a call and for an idle connection. DESIGN.md has its limits, and ADR 19 the reasons.
package rpcserver
