package httpdoor_test

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/tlsconf"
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

// HTTP/2 resets a stream whose body is unread, and curl then drops the response.
func testRefusalsFollowTheBody(w fixture) {
	const records = "/v1/topics/refused/records"
	s := w.withBothProtocols(w.start(enableTLS))
	post := func(path, host string, size int, body io.Reader) int {
		req, err := http.NewRequest("POST", s.url+path, body)
		require.NoError(w, err)
		req.ContentLength, req.Host = int64(size), host
		resp, err := s.client.Do(req)
		require.NoError(w, err)
		require.NoError(w, resp.Body.Close())
		return resp.StatusCode
	}
	body := &upload{Reader: strings.NewReader(strings.Repeat("x", 1_000_000))}
	require.Equal(w, 400, post(records+"?unknown=1", "localhost", 1_000_000, body))
	require.EqualValues(w, 1_000_000, body.sent.Load())
	for host, want := range map[string]string{"localhost": "exceeds the limit", "rebound.example": "listener { hosts }"} {
		testutil.Eventually(w, bound/4, func() error { // a machine that stalls makes an attempt fail
			response, err := w.uploadOverHTTP2(s, host, records)
			if err == nil {
				require.Contains(w, response, want)
			}
			return err
		})
	}
	stalledBody, bodyWriter := io.Pipe()
	defer bodyWriter.Close()
	require.Equal(w, 403, post(records, "rebound.example", 1000, stalledBody))
}

// uploadOverHTTP2 sends 2 MiB of unknown length, whatever the server responds. It returns the response's body, or an
// error if the stream ends before the upload.
func (w fixture) uploadOverHTTP2(s proxyClient, host, path string) (response string, _ error) {
	conn, err := tls.Dial("tcp", s.Addr(), w.tls(tlsconf.RoleClient, "h2", "http/1.1"))
	require.NoError(w, err)
	defer conn.Close()
	require.NoError(w, conn.SetDeadline(time.Now().Add(bound)))
	fmt.Fprint(conn, http2.ClientPreface)
	var block bytes.Buffer
	fields := hpack.NewEncoder(&block)
	for name, value := range map[string]string{":method": "POST", ":scheme": "https", ":authority": host, ":path": path} {
		require.NoError(w, fields.WriteField(hpack.HeaderField{Name: name, Value: value}))
	}
	frames := http2.NewFramer(conn, conn)
	require.NoError(w, frames.WriteSettings())
	require.NoError(w, frames.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: block.Bytes(), EndHeaders: true}))
	chunk := make([]byte, 16<<10)
	for chunks, window := 128, 65535; ; {
		for ; chunks > 0 && window >= len(chunk); chunks-- {
			window -= len(chunk)
			if err := frames.WriteData(1, chunks == 1, chunk); err != nil {
				return "", err
			}
		}
		frame, err := frames.ReadFrame()
		if err != nil {
			return "", err
		}
		switch f := frame.(type) {
		case *http2.SettingsFrame:
			if !f.IsAck() {
				require.NoError(w, frames.WriteSettingsAck())
			}
		case *http2.WindowUpdateFrame:
			if f.StreamID == 1 {
				window += int(f.Increment)
			}
		case *http2.RSTStreamFrame:
			return "", fmt.Errorf("the stream was reset with %d chunks to go", chunks)
		case *http2.DataFrame:
			response += string(f.Data())
			if f.StreamEnded() && chunks == 0 {
				return response, nil
			}
		}
	}
}

// Python's clients send the whole request before they read.
func testRefusalsReachClientsThatSendFirst(w fixture) {
	const records = "/v1/topics/huge/records"
	// The body exceeds a connection's buffers. It is the beginning of a larger one, in either framing.
	const sized, chunked = "Content-Length: 99999999\r\n\r\n", "Transfer-Encoding: chunked\r\n\r\n9999999\r\n"
	body := make([]byte, 12<<20)
	plain, secure := w.start(), w.start(enableTLS)
	var clients sync.WaitGroup
	post := func(conn net.Conn, path, headers string, want int) {
		clients.Go(func() {
			defer conn.Close()
			fmt.Fprintf(conn, "POST %s HTTP/1.1\r\nHost: localhost\r\n%s", path, headers)
			_, err := conn.Write(body)
			assert.NoError(w, err, "%s %.60q", path, headers)
			response, err := io.ReadAll(conn)
			assert.NoError(w, err)
			assert.Regexp(w, fmt.Sprintf(`HTTP/1\.. %d `, want), string(response))
		})
	}
	for _, c := range []struct {
		path, headers string
		want          int
	}{
		{records + "?split=text", "Connection: close\r\n" + sized, 413},
		{records, chunked, 413},
		{records, "Expect: 100-continue\r\n" + sized, 413},
		{"/v1/batches", "Expect: 100-continue\r\n" + chunked, 413},
		{"/log.v1.Topics/Produce", asJSON + "\r\n" + sized, 400}, // Connect derives the status from the code
		{records, "Authorization: Bearer x\r\n" + sized, 401},
		{"/nowhere", chunked, 404},
		{records, "Content-Encoding: br\r\n" + sized, 415},
		{records, "Large: " + strings.Repeat("x", 30<<10) + "\r\n" + sized, 431},
		{"/100%", sized, 400},
	} {
		post(plain.sendRaw(""), c.path, c.headers, c.want)
	}
	post(secure.sendRaw(""), records, sized, 400)
	conf := w.tls(tlsconf.RoleClient, "http/1.1")
	conf.ServerName = "127.0.0.1"
	post(tls.Client(secure.sendRaw(""), conf), records, sized, 413)
	clients.Wait()
	plain.post(records, "a").expect(200, `"offset":0`)
}

func testPlaintextIsSentToHTTPS(w fixture) {
	w.start(enableTLS).get("/v1/topics").expect(400, "https://")
}
