package authtoken

import "github.com/logd-io/logd/pkg/apierr"

// These errors have the reason DRAINING, since clients of every release know it: the request had no effect, and a new call may succeed.

// MetadataExpires is in the header of a stream whose token expires. Its value is that time, as in RFC 3339.
const MetadataExpires = "logd-token-expires"

// ErrExpired ends a stream whose token has expired. A new call with that token is refused as unauthenticated.
var ErrExpired error = apierr.Draining{Why: "the token of this stream has expired: open the stream again with a new token"}

// IsExpired returns whether a server has ended a stream with ErrExpired.
func IsExpired(err error) bool {
	info, _ := apierr.From(err)
	return info.Reason == apierr.ReasonDraining && info.Message == ErrExpired.Error()
}

// NoKey returns the refusal of a token that may be valid, but whose key the proxy has not fetched.
func NoKey(issuer string) error {
	return apierr.Draining{Why: "the proxy has not fetched this token's key from the issuer " + issuer + " yet: try again"}
}
