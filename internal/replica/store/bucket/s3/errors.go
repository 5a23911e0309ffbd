package s3

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/replica/store/bucket"
)

// finalError is not retried, and needs no further remedy.
type finalError struct{ error }

func (e finalError) Unwrap() error { return e.error }

func finalf(format string, a ...any) error { return finalError{fmt.Errorf(format, a...)} }

const (
	checkEndpoint   = "check that the endpoint is the store's S3 API, and any proxy in front of it"
	backblazeAdvice = "Backblaze B2 cannot work, since it has no conditional writes; " + bucket.ChooseStore
	azureAdvice     = "Azure Blob Storage cannot work, since it has no S3 API; " + bucket.ChooseStore
)

func notS3(flaw string) error { return finalf("the response %s; %s", flaw, checkEndpoint) }

// responseError is a refusal. Only one from an S3 API has a code.
type responseError struct {
	XMLName               xml.Name `xml:"Error"`
	Code, Message, Region string

	op     operation
	status int
	remedy string
}

func (x *exchange) parseError(body []byte) error {
	e := &responseError{}
	if xml.Unmarshal(body, e) != nil {
		*e = responseError{} // the body is not quoted, since a proxy's page may repeat the request's headers
	}
	e.op = x.op
	e.status = x.response.StatusCode
	e.Message = strings.TrimSuffix(redact(e.Message, x.accessKey.SecretAccessKey, x.accessKey.SessionToken), ".")
	e.Region = cmp.Or(e.Region, x.response.Header.Get("X-Amz-Bucket-Region"))
	e.remedy = x.remedy(e)
	return e
}

// redact returns another program's message on one line, without the secrets.
func redact(message string, secrets ...string) string {
	for _, s := range secrets {
		if s != "" {
			message = strings.ReplaceAll(message, s, "[redacted]")
		}
	}
	return strings.Join(strings.Fields(message), " ")
}

func (e *responseError) Error() string {
	if meaning := e.Unwrap(); meaning != nil {
		return fmt.Sprintf("%v (%d %s)", meaning, e.status, cmp.Or(e.Code, http.StatusText(e.status)))
	}
	return fmt.Sprintf("%d %.60s (%.500s); %s", e.status, cmp.Or(e.Code, http.StatusText(e.status)), cmp.Or(e.Message, "no S3 message"), e.remedy)
}

func (e *responseError) Unwrap() error {
	// A load balancer's 404 says nothing about the object, and callers take ErrNotFound for a certain loss.
	isMissing := e.status == http.StatusNotFound && e.Code == "NoSuchKey"
	switch {
	case e.op == opReplace && (isMissing || e.status == http.StatusPreconditionFailed):
		return bucket.ErrChanged
	case isMissing && e.op != opPut && e.op != opList:
		return bucket.ErrNotFound
	case e.op == opGet && e.Code == "InvalidRange":
		return fmt.Errorf("%w: it is too short", bucket.ErrCorrupt)
	}
	return nil
}

func (e *responseError) has(codes ...string) bool { return slices.Contains(codes, e.Code) }

func (e *responseError) isExpired() bool { return e.has("ExpiredToken", "TokenRefreshRequired") }

func (e *responseError) blamesAccessKey() bool {
	return e.isExpired() || e.has("InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken", "InvalidTokenId")
}

func (e *responseError) blamesKMS() bool {
	return strings.HasPrefix(e.Code, "KMS.") || strings.Contains(e.Message, "kms:") || strings.Contains(e.Message, "Cloud KMS")
}

func (e *responseError) isThrottled() bool {
	return e.status == http.StatusTooManyRequests || strings.HasPrefix(e.Code, "SlowDown") || e.has("KMS.ThrottlingException")
}

func (e *responseError) isTransient() bool {
	// A wrong digest is corruption in transit, since upload has verified the body.
	isServerFault := e.status >= 500 && e.status != http.StatusNotImplemented
	return e.isThrottled() || e.status == http.StatusRequestTimeout || isServerFault ||
		e.has("InternalError", "RequestTimeout", "ConditionalRequestConflict", "ConcurrentModification", "OperationAborted",
			"IncompleteBody", "BadDigest", "XAmzContentSHA256Mismatch")
}

func (x *exchange) remedy(e *responseError) string {
	s := x.store
	keys := "the credentials from " + s.keys.source
	if x.accessKey.err != nil {
		keys += fmt.Sprintf(" (the last good ones, since renewing fails: %v)", x.accessKey.err)
	}
	switch {
	case x.response.Header.Get("X-Ms-Request-Id") != "":
		return azureAdvice
	case e.has("NotImplemented") && strings.HasSuffix(s.base.Hostname(), ".backblazeb2.com"):
		return backblazeAdvice
	case e.isExpired():
		return keys + " have expired; renew them"
	case e.Region != "" && e.Region != s.region:
		return fmt.Sprintf("set the region to %.40q instead of %q", e.Region, s.region)
	case e.has("AuthorizationHeaderMalformed", "PermanentRedirect", "InvalidRegion", "IllegalLocationConstraintException"):
		return fmt.Sprintf("check that the bucket is in the region %q", s.region)
	case e.blamesAccessKey():
		return "check " + keys
	case e.has("RequestTimeTooSkewed"):
		return fmt.Sprintf("synchronize this machine's clock: the store's time is %.40q", x.response.Header.Get("Date"))
	case e.has("NoSuchBucket"):
		return fmt.Sprintf("create the bucket %q at %s, or correct the url or the endpoint", s.bucket, s.base.Host)
	case e.has("InvalidObjectState"):
		return "the object is archived: restore it, and exempt this prefix from rules that archive objects"
	case e.isThrottled():
		return "the store limits the rate of requests; if that lasts, raise its limit"
	case e.isTransient():
		return "if that lasts, check the store at " + s.base.Host
	case x.isGoogle && e.blamesKMS():
		return "check that the bucket's KMS key is enabled, and grant roles/cloudkms.cryptoKeyEncrypterDecrypter on it to the project's Cloud Storage service agent"
	case x.isGoogle && e.has("AccessDenied"):
		return "grant roles/storage.objectUser on the bucket for " + keys
	case e.blamesKMS():
		return "check that the bucket's KMS key is enabled, and allow kms:GenerateDataKey and kms:Decrypt on it for " + keys
	case e.has("AccessDenied") && e.op.method == http.MethodPut:
		return fmt.Sprintf("allow %s for %s; if a policy demands encryption, set kms_key to its key", e.op.permission, keys)
	case s.kmsKey != "" && e.op.method == http.MethodPut && e.has("NotImplemented", "InvalidArgument", "InvalidRequest"):
		return fmt.Sprintf("check that the store supports KMS keys and has the kms_key %q, and that the endpoint has https", s.kmsKey)
	case e.has("AccessDenied"):
		return fmt.Sprintf("allow %s for %s", e.op.permission, keys)
	case e.has("NotImplemented"):
		return "logd needs conditional writes and SHA-256 checksums, so upgrade the store, or " + bucket.ChooseStore
	case e.Code == "":
		return checkEndpoint
	}
	return "look up this code in the store's manual"
}

func is[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

func isTransient(err error) bool {
	if e, ok := errors.AsType[*responseError](err); ok {
		return e.isTransient()
	}
	return !is[finalError](err) && !is[*tls.CertificateVerificationError](err) && !is[tls.RecordHeaderError](err)
}

// explain adds the object's URL to an error, and a remedy if it has none.
func (s *Store) explain(r request, err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) { // a caller could take these for the end of its data
		err = errors.New("the connection ended before the response was complete")
	}
	var remedy string
	switch {
	case is[finalError](err), is[*responseError](err), errors.Is(err, context.Canceled):
	case is[x509.UnknownAuthorityError](err):
		remedy = "; set the bucket's ca_file to the authority that signed the certificate of " + s.base.Host
	case is[*tls.CertificateVerificationError](err):
		remedy = "; check the endpoint's name, the store's certificate and this machine's clock"
	case is[tls.RecordHeaderError](err):
		remedy = "; if the store has no TLS, write the endpoint as http://" + s.base.Host
	default:
		remedy = "; check the store at " + s.base.Host + ", and the network to it"
	}
	if isVirtual := s.base.Path == "/"; isVirtual && (is[*net.DNSError](err) || is[x509.HostnameError](err)) {
		remedy += "; if the store has no host name for each bucket, set addressing_style to path"
	}
	remedy += s.origin()
	if isTransient(err) {
		err = bucket.TransientError{Err: err}
	}
	return fmt.Errorf("%s %s/%s: %w%s", r.op.name, s.URL(), r.Name, err, remedy)
}
