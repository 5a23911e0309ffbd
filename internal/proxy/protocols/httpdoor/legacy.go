package httpdoor

import (
	"strings"

	"github.com/logd-io/logd/pkg/apierr"
)

// isLegacyTooLarge returns whether a node of v0.3.0 has refused a record for its size. That release sets no
// apierr.KeyTooLarge, and says so only in its message.
func isLegacyTooLarge(info apierr.Info) bool {
	isAboutRecord := info.Reason == apierr.ReasonInvalid && strings.Contains(info.Metadata[apierr.KeyField], "record")
	return isAboutRecord && strings.Contains(info.Message, "bytes, the limit is")
}
