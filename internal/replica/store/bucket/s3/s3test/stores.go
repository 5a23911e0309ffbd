package s3test

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

var refuseCondition = Refuse(http.StatusPreconditionFailed, "PreconditionFailed")

// Ceph is the Fault of Ceph and DigitalOcean Spaces. They send an ETag in quotes, and match it only without them.
func Ceph(w http.ResponseWriter, r *http.Request, store http.Handler) {
	if strings.Contains(r.Header.Get("If-Match"), `"`) {
		refuseCondition(w, r, store)
		return
	}
	store.ServeHTTP(w, r)
}

// KMS returns the Fault of a bucket at Amazon whose policy demands that key. Its ETags are random.
func KMS(key string) Fault {
	objects := &versions{header: "ETag", next: func() string { return strconv.Quote(rand.Text()) }, byPath: map[string]string{}}
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		const header = "X-Amz-Server-Side-Encryption"
		hasKey := r.Header.Get(header) == "aws:kms" && r.Header.Get(header+"-Aws-Kms-Key-Id") == key
		switch isWrite := r.Method == http.MethodPut; {
		case isWrite && !hasKey:
			Refuse(http.StatusForbidden, "AccessDenied")(w, r, store)
		case !isWrite && r.Header.Get(header) != "":
			Refuse(http.StatusBadRequest, "InvalidArgument")(w, r, store)
		default:
			w.Header().Set(header, "aws:kms")
			condition := r.Header.Get("If-Match")
			if r.Header.Get("If-None-Match") == "*" {
				condition = absent
			}
			objects.serve(w, r, store, condition)
		}
	}
}

// Google returns the Fault of Google Cloud Storage. It takes Amazon's headers and signature or Google's, but no mixture.
// A write obeys only x-goog-if-generation-match.
func Google() Fault {
	generation := int64(1_700_000_000_000_000)
	objects := &versions{header: "X-Goog-Generation", byPath: map[string]string{}, next: func() string {
		generation++
		return strconv.FormatInt(generation, 10)
	}}
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		const keyHeader = "X-Goog-Encryption-Kms-Key-Name"
		condition := r.Header.Get("X-Goog-If-Generation-Match")
		switch {
		case len(headersLike(r, "X-Amz-")) > 0 && len(headersLike(r, "X-Goog-")) > 0:
			Refuse(http.StatusBadRequest, "ExcessHeaderValues")(w, r, store)
		case !IsSigned(r):
			Refuse(http.StatusForbidden, "SignatureDoesNotMatch")(w, r, store)
		case strings.Trim(condition, "0123456789") != "":
			Refuse(http.StatusBadRequest, "InvalidArgument")(w, r, store)
		default:
			if key := r.Header.Get(keyHeader); key != "" {
				w.Header().Set(keyHeader, key+"/cryptoKeyVersions/1")
			}
			if source := r.Header.Get("X-Goog-Copy-Source"); source != "" {
				r.Header.Set("X-Amz-Copy-Source", source)
			}
			objects.serve(w, r, store, condition)
		}
	}
}

// absent is the version of a missing object.
const absent = "0"

// versions gives each write a new version, which does not depend on its content.
type versions struct {
	header string // of a response

	mu     sync.Mutex // guards the rest, and makes a write atomic with its condition
	next   func() string
	byPath map[string]string
}

// serve passes a request on if the condition is empty, or is the object's version.
func (v *versions) serve(w http.ResponseWriter, r *http.Request, store http.Handler, condition string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	path := r.URL.Path
	if condition != "" && condition != cmp.Or(v.byPath[path], absent) {
		refuseCondition(w, r, store)
		return
	}
	response := httptest.NewRecorder()
	IgnoreConditions(response, r, store)
	switch {
	case r.Method == http.MethodDelete:
		delete(v.byPath, path)
	case r.Method == http.MethodPut && response.Code == http.StatusOK:
		v.byPath[path] = v.next()
	}
	maps.Copy(w.Header(), response.Header())
	if version, exists := v.byPath[path]; exists {
		w.Header().Set(v.header, version)
	}
	w.WriteHeader(response.Code)
	_, _ = w.Write(response.Body.Bytes()) // the client may have left
}

func headersLike(r *http.Request, prefix string) (names []string) {
	for name := range r.Header {
		if strings.HasPrefix(name, prefix) {
			names = append(names, strings.ToLower(name))
		}
	}
	return names
}

var authorization = regexp.MustCompile(`^(AWS4|GOOG4)-HMAC-SHA256 Credential=[^/]+/(.+), ?SignedHeaders=(.+), ?Signature=(.+)`)

// IsSigned reports whether SecretKey has signed a request with its body, in Amazon's way or in Google's.
func IsSigned(r *http.Request) bool {
	body, err := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	m := authorization.FindStringSubmatch(r.Header.Get("Authorization"))
	if err != nil || m == nil {
		return false
	}
	scheme := m[1]
	scope := m[2]
	signed := strings.Split(m[3], ";")
	signature := m[4]
	prefix, service := "X-Amz-", "/s3/aws4_request"
	if scheme == "GOOG4" {
		prefix, service = "X-Goog-", "/storage/goog4_request"
	}
	isUnsigned := func(name string) bool { return !slices.Contains(signed, name) }
	if !strings.HasSuffix(scope, service) || slices.ContainsFunc(headersLike(r, prefix), isUnsigned) {
		return false
	}
	header := r.Header.Clone()
	header.Set("Host", r.Host)
	canonical := fmt.Appendf(nil, "%s\n%s\n%s\n", r.Method, r.URL.EscapedPath(), strings.ReplaceAll(r.URL.Query().Encode(), "+", "%20"))
	for _, name := range signed {
		canonical = fmt.Appendf(canonical, "%s:%s\n", name, header.Get(name))
	}
	canonical = fmt.Appendf(canonical, "\n%s\n%x", m[3], sha256.Sum256(body))
	text := fmt.Sprintf("%s-HMAC-SHA256\n%s\n%s\n%x", scheme, header.Get(prefix+"Date"), scope, sha256.Sum256(canonical))
	sum := []byte(scheme + SecretKey)
	for _, part := range append(strings.Split(scope, "/"), text) {
		mac := hmac.New(sha256.New, sum)
		mac.Write([]byte(part))
		sum = mac.Sum(nil)
	}
	return signature == hex.EncodeToString(sum)
}
