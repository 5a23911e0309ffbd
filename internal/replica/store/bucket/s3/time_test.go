package s3

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/testutil"
)

// piped returns a store that works in virtual time. A connection stays silent after serve.
func piped(t *testing.T, serve func(io.Writer, *http.Request)) *Store {
	t.Helper()
	file := filepath.Join(t.TempDir(), "credentials")
	testutil.ReplaceFile(t, file, plainFile)
	s, err := Open(Options{URL: "s3://logd", Endpoint: "http://127.0.0.1", CredentialsFile: file})
	require.NoError(t, err)
	s.transport.DisableKeepAlives = true
	s.transport.DialContext = func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go func() {
			if r, err := http.ReadRequest(bufio.NewReader(server)); err == nil {
				serve(server, r)
			}
		}()
		return client, nil
	}
	return s
}

func TestOnlyStallsTimeOut(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		const header = "HTTP/1.1 200 OK\r\nETag: 1\r\nContent-Length: 10\r\n\r\n"
		data, requests := make([]byte, 640<<10), 0
		write := func(s *Store) error { return s.Put(t.Context(), bucket.Describe("x", data), bytes.NewReader(data)) }
		read := func(s *Store) error {
			body, err := s.Get(t.Context(), "x", 0, 10)
			if err != nil {
				return err
			}
			defer body.Close()
			time.Sleep(time.Hour) // the caller's time does not count
			_, err = io.ReadAll(body)
			return err
		}
		require.NoError(t, write(piped(t, func(w io.Writer, r *http.Request) {
			requests++
			for range 10 {
				time.Sleep(stallTimeout / 2)
				_, _ = io.CopyN(io.Discard, r.Body, 64<<10)
			}
			fmt.Fprint(w, header)
		})))
		require.NoError(t, read(piped(t, func(w io.Writer, _ *http.Request) {
			requests++
			fmt.Fprint(w, header)
			for i := range 10 {
				time.Sleep(stallTimeout / 2)
				fmt.Fprint(w, i)
			}
		})))
		require.Equal(t, 2, requests)

		silent := piped(t, func(io.Writer, *http.Request) {})
		require.ErrorContains(t, write(silent), "no progress for 15s")
		require.ErrorContains(t, read(silent), "no progress for 15s")
		require.ErrorContains(t, read(piped(t, func(w io.Writer, _ *http.Request) { fmt.Fprint(w, header, "123") })), "no progress for 15s")
	})
}

func TestCredentialsAreRenewed(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		keys := piped(t, nil).keys
		after := func(d time.Duration) string {
			time.Sleep(d)
			k, err := keys.get(t.Context())
			if err != nil {
				return err.Error()
			}
			return k.SessionToken
		}
		require.Empty(t, after(0))
		testutil.ReplaceFile(t, keys.source, plainFile+"aws_session_token=new")
		require.Equal(t, "new", after(renewInterval))
		testutil.ReplaceFile(t, keys.source, "aws_access_key_id=half")
		require.Equal(t, "new", after(time.Hour))
		testutil.ReplaceFile(t, keys.source, "[default]\nrole_arn = r\n[admin]\n"+plainFile)
		require.Contains(t, after(renewInterval), "has role_arn", "the old key is another identity")

		issue := func(token string, delay time.Duration, err error) {
			keys.fetch = func(context.Context) (credentials.Value, error) {
				time.Sleep(delay)
				return credentials.Value{AccessKeyID: "id", SecretAccessKey: "s", SessionToken: token, Expiration: time.Now().Add(time.Hour)}, err
			}
		}
		issue("first", 0, nil)
		require.Equal(t, "first", after(renewInterval))
		issue("second", 2*time.Second, nil)
		require.Equal(t, "first", after(29*time.Minute))
		slow := make(chan string)
		go func() { slow <- after(time.Minute) }()
		require.Equal(t, "first", after(time.Minute+time.Second), "only one request waits")
		require.Equal(t, "second", <-slow)
		issue("", 0, errors.New("STS is down"))
		require.Equal(t, "second", after(59*time.Minute))
		require.Contains(t, after(time.Minute), "STS is down")
	})
}
