package proxy

import (
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Errors for requests that the proxy refuses before it handles them. All its other errors come from apierr.

func notForClients(service string) error {
	return status.Errorf(codes.PermissionDenied, "%s is not for clients of a proxy: connect to a node", service)
}

func unknownMethod(method string) error {
	return status.Errorf(codes.Unimplemented, "unknown method %q", method)
}
