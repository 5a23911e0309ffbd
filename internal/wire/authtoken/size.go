// Package authtoken has what clients and all of a proxy's protocols must agree on about bearer tokens: their size limit, and their expiry.
package authtoken

import (
	"fmt"

	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// MaxSize is the length of the longest token. A JWT with 200 groups of Entra ID has about 12,500 bytes.
	MaxSize = 16_000
	// SizeWithHeaders has space for the longest token and for the other headers of its request.
	SizeWithHeaders = 20 << 10
)

// CheckSize returns an apierr.Unauthenticated if a token of that many bytes is too long.
func CheckSize(bytes int) error {
	if bytes <= MaxSize {
		return nil
	}
	return apierr.Unauthenticated{Why: fmt.Sprintf(
		"the token has %d bytes, which exceeds the limit of %d: make the issuer include fewer claims or groups", bytes, MaxSize)}
}
