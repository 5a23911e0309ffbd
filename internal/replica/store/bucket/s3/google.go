package s3

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"
)

// Google Cloud Storage ignores If-Match on a write, and has its own header for the condition. It refuses that header beside
// any x-amz header, which Amazon's signature needs. So its requests have only Google's headers, and Google's signature.

const (
	generationHeader = "X-Goog-Generation"
	googleKeyHeader  = "X-Goog-Encryption-Kms-Key-Name"
	// Google limits the writes of one object to one in this time.
	googleWriteInterval = time.Second
)

// errFoundGoogle has a request repeated, since Google may have ignored its headers.
var errFoundGoogle = errors.New("the store is Google Cloud Storage, which needs other headers")

func (s *Store) signForGoogle(req *http.Request, r request, k *accessKey) *http.Request {
	switch r.op {
	case opReplace:
		req.Header.Set("X-Goog-If-Generation-Match", cmp.Or(r.version, "0"))
	case opCopy:
		req.Header.Set("X-Goog-Copy-Source", r.source)
	}
	if s.kmsKey != "" && r.op.method == http.MethodPut {
		req.Header.Set(googleKeyHeader, s.kmsKey)
	}
	stamp := time.Now().UTC().Format("20060102T150405Z")
	req.Header.Set("X-Goog-Date", stamp)
	req.Header.Set("X-Goog-Content-Sha256", r.bodyHash())
	req.Header.Set("Authorization", googleAuthorization(req, k, stamp, r.bodyHash()))
	return req
}

// googleAuthorization signs a request. It is Signature Version 4 with other constants, which minio-go does not offer.
func googleAuthorization(req *http.Request, k *accessKey, stamp, bodyHash string) string {
	const algorithm = "GOOG4-HMAC-SHA256"
	headers := map[string]string{"host": req.Host}
	for name := range req.Header {
		if strings.HasPrefix(name, "X-Goog-") || name == "Content-Type" {
			headers[strings.ToLower(name)] = req.Header.Get(name)
		}
	}
	names := slices.Sorted(maps.Keys(headers))
	signed := strings.Join(names, ";")
	canonical := fmt.Appendf(nil, "%s\n%s\n%s\n", req.Method, req.URL.EscapedPath(), req.URL.RawQuery)
	for _, name := range names {
		canonical = fmt.Appendf(canonical, "%s:%s\n", name, headers[name])
	}
	canonical = fmt.Appendf(canonical, "\n%s\n%s", signed, bodyHash)

	day, _, _ := strings.Cut(stamp, "T")
	scope := day + "/auto/storage/goog4_request"
	signingKey := []byte("GOOG4" + k.SecretAccessKey)
	for part := range strings.SplitSeq(scope, "/") {
		signingKey = hmacSHA256(signingKey, part)
	}
	signature := hmacSHA256(signingKey, fmt.Sprintf("%s\n%s\n%s\n%x", algorithm, stamp, scope, sha256.Sum256(canonical)))
	return fmt.Sprintf("%s Credential=%s/%s, SignedHeaders=%s, Signature=%x", algorithm, k.AccessKeyID, scope, signed, signature)
}

func hmacSHA256(key []byte, text string) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(text))
	return mac.Sum(nil)
}
