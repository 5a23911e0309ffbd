package rpcserver

import (
	"fmt"

	"google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/grpc/codes"

	"github.com/logd-io/logd/pkg/apierr"
)

// This file has what gRPC, gRPC-Web, Connect and plain HTTP say alike in their errors.

// ReasonTrailer has the reason of an error as plain text. A stock stub can read it without a library for status details.
const ReasonTrailer = "logd-reason"

// ReasonOf returns the reason of an error. If it has none of its own, the name of its code serves, such as
// PERMISSION_DENIED.
func ReasonOf(info apierr.Info) string {
	if info.Reason != "" {
		return string(info.Reason)
	}
	if info.Code == codes.Canceled {
		return "CANCELED" // as in Connect and the HTTP API; gRPC spells it CANCELLED
	}
	return code.Code(info.Code).String()
}

// UnknownSize is the size of a request that was read only up to its limit.
const UnknownSize = -1

// TooLarge refuses a request for its size in bytes. The argument what names the request, such as "the body".
//
// gRPC's libraries use RESOURCE_EXHAUSTED for this. That is the code of OVERLOADED, so clients would retry for ever.
func TooLarge(what string, size int64, limit int) error {
	if size != UnknownSize {
		what = fmt.Sprintf("%s of %d bytes", what, size)
	}
	return apierr.Invalid{IsTooLarge: true, Why: fmt.Sprintf("%s exceeds the limit of %d bytes; send fewer records at once, "+
		"and split a record above 1020 KiB, or store it elsewhere and append its address", what, limit)}
}
