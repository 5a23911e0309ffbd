package s3

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// The expected signature is that of curl --aws-sigv4 goog:goog:auto:storage.
func TestGoogleSignature(t *testing.T) {
	const stamp, hash = "20270101T190518Z", "3a6eb0790f39ac87c94f3856b2dd2c5d110e6811602261a9a923d3bb23adc8b7"
	req := httptest.NewRequest(http.MethodPut, "http://127.0.0.1:21001/logd/a%20b/head", nil)
	req.Header = http.Header{
		"Content-Type": {"application/octet-stream"}, "X-Goog-Date": {stamp}, "X-Goog-Content-Sha256": {hash}, "X-Goog-If-Generation-Match": {"7"},
	}
	require.Equal(t, "GOOG4-HMAC-SHA256 Credential=id/20270101/auto/storage/goog4_request, "+
		"SignedHeaders=content-type;host;x-goog-content-sha256;x-goog-date;x-goog-if-generation-match, "+
		"Signature=a210aec3ae0fb154a33dc1198b18ae2f49505a0a254ca73b440aad8cc65be6ae",
		googleAuthorization(req, &accessKey{Value: credentials.Value{AccessKeyID: "id", SecretAccessKey: "secret"}}, stamp, hash))
}

func TestGoogleTakesOneWriteASecond(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		written := time.Now()
		s := piped(t, func(w io.Writer, _ *http.Request) {
			status := "200 OK"
			if time.Since(written) < time.Second {
				status = "429 Too Many Requests"
			}
			fmt.Fprintf(w, "HTTP/1.1 %s\r\nETag: 1\r\nContent-Length: 0\r\n\r\n", status)
		})
		s.isGoogle.Store(true)
		require.NoError(t, s.Replace(t.Context(), "head", nil, "7"))
	})
}
