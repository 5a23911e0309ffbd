package httpdoor_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

// upload is a body that counts how much of it the client has sent.
type upload struct {
	io.Reader
	sent atomic.Int64
}

func (u *upload) Read(b []byte) (int, error) {
	n, err := u.Reader.Read(b)
	u.sent.Add(int64(n))
	return n, err
}

// HTTP/2 resets a stream whose body is unread, and curl then drops the answer.
func testRefusalsFollowTheBody(w fixture) {
	const records, size = "/v1/topics/refused/records", 1_000_000
	s := w.withBothProtocols(w.start(enableTLS))
	post := func(path, host string, body io.Reader) int {
		req, err := http.NewRequest("POST", s.url+path, body)
		require.NoError(w, err)
		req.ContentLength, req.Host = size, host
		resp, err := s.client.Do(req)
		require.NoError(w, err)
		require.NoError(w, resp.Body.Close())
		return resp.StatusCode
	}
	for host, want := range map[string]int{"localhost": 400, "rebound.example": 403} {
		testutil.Eventually(w, bound/4, func() error { // a machine that stalls makes an attempt fail
			body := &upload{Reader: strings.NewReader(strings.Repeat("x", size))}
			require.Equal(w, want, post(records+"?unknown=1", host, body))
			if sent := body.sent.Load(); sent < size {
				return fmt.Errorf("the %d came after %d bytes", want, sent)
			}
			return nil
		})
	}
	stalledBody, bodyWriter := io.Pipe()
	defer bodyWriter.Close()
	require.Equal(w, 403, post(records, "rebound.example", stalledBody))
}

func testPlaintextIsSentToHTTPS(w fixture) {
	w.start(enableTLS).get("/v1/topics").expect(400, "https://")
}
