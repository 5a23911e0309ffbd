// Package apierr defines logd's errors and converts them to and from gRPC statuses.
//
// Every error that a node or a proxy returns on purpose is one of the typed values here. On the wire it is a
// gRPC status with a google.rpc.ErrorInfo. Its domain is "logd" and its reason is one of the Reason
// constants. Callers decide by the reason, never by the code alone. From decodes a status. CanRetry and
// CanRetryIdempotent say whether to repeat the call.
//
// The invariant: for every kind with a reason, From(kind).Err() is the same value again. That also holds for
// Unauthenticated and PermissionDenied. Precondition and Corrupt come back as plain status errors.
//
// The server makes these values from domain errors; proxies and clients read
// them. The package never logs and knows nothing of the domain packages.
package apierr
