package s3

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/logd-io/logd/internal/replica/store/bucket"
)

// Expiry implements bucket.Expirer. It reads one byte, since the response to a HEAD request would not explain an error.
func (s *Store) Expiry(ctx context.Context, name string) (bucket.Expiry, error) {
	var expiry bucket.Expiry
	r := request{op: opGet, Object: bucket.Object{Name: name}, header: http.Header{"Range": {"bytes=0-0"}}}
	err := s.call(ctx, r, func(x *exchange) error {
		if _, err := x.etag(); err != nil {
			return err
		}
		expiry = parseExpiry(x.response.Header.Get("X-Amz-Expiration"))
		if date := x.response.Header.Get("X-Goog-Expiration"); date != "" { // Google's rules have no names
			expiry = parseExpiry("expiry-date=" + date)
		}
		_, _ = io.CopyN(io.Discard, x, 2) // reaching the end only keeps the connection open
		return nil
	})
	return expiry, err
}

// parseExpiry reads a header like `expiry-date="Sun, 31 Jan 2100 00:00:00 GMT", rule-id="old%20logs"`. One with neither field
// announces nothing.
func parseExpiry(header string) bucket.Expiry {
	date, hasDate := quotedField(header, "expiry-date")
	rule, hasRule := quotedField(header, "rule-id")
	if !hasDate && !hasRule {
		return bucket.Expiry{}
	}
	if decoded, err := url.PathUnescape(rule); err == nil {
		rule = decoded
	}
	expiry := bucket.Expiry{Rule: fmt.Sprintf("%.255s", cmp.Or(rule, "unnamed"))}
	if at, err := http.ParseTime(date); err == nil {
		expiry.At = at.UTC()
	}
	return expiry
}

func quotedField(header, name string) (value string, exists bool) {
	_, rest, exists := strings.Cut(header, name+"=")
	value, _, _ = strings.Cut(strings.TrimPrefix(rest, `"`), `"`)
	return value, exists
}
