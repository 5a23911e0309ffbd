package s3

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/s3utils"
	"github.com/minio/minio-go/v7/pkg/signer"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/store/bucket"
)

const (
	maxAttempts  = 4
	firstPause   = 100 * time.Millisecond
	stallTimeout = 15 * time.Second
	maxXMLBytes  = 8 << 20 // a page has 1,000 names of up to 1 KiB
	// A larger upload waits for "100 Continue". Otherwise, a store's refusal may show only as a broken connection.
	expectBytes = 1 << 20
)

type operation struct{ name, method, permission string }

const readPermission = "s3:GetObject, and s3:ListBucket on the bucket (without which a missing object gives this error)"

var (
	opPut     = operation{"put", http.MethodPut, "s3:PutObject"}
	opGet     = operation{"get", http.MethodGet, readPermission}
	opLoad    = operation{"load", http.MethodGet, readPermission}
	opReplace = operation{"replace", http.MethodPut, "s3:PutObject and s3:GetObject"}
	opList    = operation{"list", http.MethodGet, "s3:ListBucket on the bucket"}
	opDelete  = operation{"delete", http.MethodDelete, "s3:DeleteObject"}
	opCopy    = operation{"copy", http.MethodPut, "s3:PutObject, and s3:GetObject on the source"}

	emptyHash = bucket.Describe("", nil).Hash
)

type request struct {
	bucket.Object // the size and the hash are the body's
	op            operation
	query         url.Values
	header        http.Header
	body          io.ReaderAt
	version       string // the condition of opReplace; empty: the object must not exist
	source        string // the encoded path that opCopy reads
}

func (r request) bodyHash() string { return hex.EncodeToString([]byte(cmp.Or(r.Hash, emptyHash))) }

// call is open for a response that accept consumes.
func (s *Store) call(ctx context.Context, r request, accept func(*exchange) error) error {
	x, err := s.open(ctx, r, accept)
	if err == nil {
		x.finish(nil)
	}
	return err
}

// open repeats a request until accept takes its response. The caller finishes the exchange.
func (s *Store) open(ctx context.Context, r request, accept func(*exchange) error) (*exchange, error) {
	pauses := wait.Backoff{Min: s.pause, Max: time.Second, Jitter: true}
	renewed := false
	for attempt := 1; ; attempt++ {
		x := &exchange{store: s, op: r.op, isGoogle: s.isGoogle.Load()}
		err := x.send(ctx, r)
		if err == nil {
			err = accept(x)
		}
		if err == nil {
			return x, nil
		}
		x.finish(err)
		retry := isTransient(err)
		refused, isRefusal := errors.AsType[*responseError](err)
		if isRefusal && refused.blamesAccessKey() && !renewed {
			x.accessKey.refused.Store(true)
			retry = true
			renewed = true
		}
		if !retry || attempt == maxAttempts {
			return nil, s.explain(r, err)
		}
		pause := pauses.Next()
		if isRefusal && refused.isThrottled() && x.isGoogle {
			pause += googleWriteInterval
		}
		ended := wait.Sleep(ctx, pause)
		if errors.Is(err, ended) {
			return nil, s.explain(r, err)
		}
		if ended != nil {
			return nil, fmt.Errorf("%w (then: %w)", s.explain(r, err), ended)
		}
	}
}

// exchange is one HTTP request with its response, whose body it reads.
type exchange struct {
	store     *Store
	op        operation
	isGoogle  bool // the request has Google's headers
	accessKey *accessKey
	response  *http.Response
	cancel    context.CancelCauseFunc
	cause     func() error
	watchdog  *time.Timer // runs only while the store is awaited, so a caller may pause between reads
}

func (x *exchange) send(ctx context.Context, r request) (err error) {
	s := x.store
	x.accessKey, err = s.keys.get(ctx)
	ctx, x.cancel = context.WithCancelCause(ctx)
	x.cause = func() error { return context.Cause(ctx) }
	if err != nil {
		return err
	}
	x.watchdog = time.AfterFunc(stallTimeout, func() { x.cancel(fmt.Errorf("no progress for %s", stallTimeout)) })
	defer x.watchdog.Stop()

	req := x.sign(r).WithContext(ctx)
	if r.Size > 0 {
		req.Body = io.NopCloser(newUpload(x, r))
	}
	if r.Size > expectBytes {
		req.Header.Set("Expect", "100-continue") // unsigned, since proxies remove it
	}
	start := time.Now()
	x.response, err = s.transport.RoundTrip(req) //nolint:bodyclose // finish closes it
	s.metrics.duration.WithLabelValues(r.op.name).Observe(time.Since(start).Seconds())
	if err != nil {
		return cmp.Or(x.cause(), err)
	}
	if !x.isGoogle && x.response.Header.Get(generationHeader) != "" { // as behind a proxy or a private name
		s.isGoogle.Store(true)
		return errFoundGoogle
	}
	if x.response.StatusCode < http.StatusMultipleChoices {
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(x, 64<<10))
	if err != nil {
		return err
	}
	return x.parseError(body)
}

func (x *exchange) sign(r request) *http.Request {
	s := x.store
	u := s.base
	if r.op != opList {
		u.Path += s.prefix + r.Name
	}
	u.RawPath = s3utils.EncodePath(u.Path)
	u.RawQuery = s3utils.QueryEncode(r.query)
	header := http.Header{"User-Agent": {"logd"}}
	maps.Copy(header, r.header)
	req := &http.Request{Method: r.op.method, URL: &u, Host: u.Host, Header: header, ContentLength: r.Size, ProtoMajor: 1, ProtoMinor: 1}
	if x.isGoogle {
		return s.signForGoogle(req, r, x.accessKey)
	}
	return s.signForAmazon(req, r, x.accessKey)
}

func (s *Store) signForAmazon(req *http.Request, r request, k *accessKey) *http.Request {
	switch {
	case r.op == opReplace && r.version == "":
		req.Header.Set("If-None-Match", "*")
	case r.op == opReplace:
		req.Header.Set("If-Match", r.version)
	case r.op == opCopy:
		req.Header.Set("X-Amz-Copy-Source", r.source)
		req.Header.Set("X-Amz-Checksum-Algorithm", "SHA256")
	}
	if r.op == opPut || r.op == opReplace {
		req.Header.Set("X-Amz-Sdk-Checksum-Algorithm", "SHA256")
		req.Header.Set("X-Amz-Checksum-Sha256", checksum(r.Object))
	}
	if s.kmsKey != "" && r.op.method == http.MethodPut {
		req.Header.Set("X-Amz-Server-Side-Encryption", "aws:kms")
		req.Header.Set("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id", s.kmsKey)
	}
	req.Header.Set("X-Amz-Content-Sha256", r.bodyHash())
	return signer.SignV4(*req, k.AccessKeyID, k.SecretAccessKey, k.SessionToken, s.region)
}

func (x *exchange) Read(p []byte) (int, error) {
	x.watchdog.Reset(stallTimeout)
	defer x.watchdog.Stop()
	n, err := x.response.Body.Read(p)
	x.store.metrics.downloaded.Add(float64(n))
	if err != nil && !errors.Is(err, io.EOF) {
		err = cmp.Or(x.cause(), err)
	}
	return n, err
}

func (x *exchange) finish(err error) {
	if x.response != nil {
		_ = x.response.Body.Close() // it was only read
	}
	x.cancel(nil)
	x.store.metrics.requests.WithLabelValues(x.op.name, resultOf(err)).Inc()
}

// etag returns the object's ETag. It tells an object from a web page with the status 200.
func (x *exchange) etag() (string, error) {
	if tag := x.response.Header.Get("ETag"); tag != "" {
		return tag, nil
	}
	return "", notS3("has no ETag")
}

// version returns what a conditional write of the object must name.
func (x *exchange) version() (string, error) {
	if !x.isGoogle {
		return x.etag()
	}
	if generation := x.response.Header.Get(generationHeader); generation != "" {
		return generation, nil
	}
	return "", notS3("has no x-goog-generation")
}

// checkEncrypted fails a write whose KMS key the store has ignored. It compares no names, since stores resolve aliases.
func (x *exchange) checkEncrypted() error {
	h := x.response.Header
	isConfirmed := strings.HasPrefix(h.Get("X-Amz-Server-Side-Encryption"), "aws:kms") || h.Get(googleKeyHeader) != ""
	if x.store.kmsKey != "" && !isConfirmed {
		return finalError{bucket.ErrNotEncrypted}
	}
	return nil
}

// decode reads an XML document with that root.
func (x *exchange) decode(root string, v any) error {
	body, err := io.ReadAll(io.LimitReader(x, maxXMLBytes))
	if err != nil {
		return err
	}
	var doc struct{ XMLName xml.Name }
	_ = xml.Unmarshal(body, &doc) // only the root matters here
	switch doc.XMLName.Local {
	case root:
		return xml.Unmarshal(body, v)
	case "Error": // a copy can fail after its status was sent
		return x.parseError(body)
	}
	return notS3("is not a " + root)
}
