package s3_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/iotest"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3/s3test"
	"github.com/logd-io/logd/internal/testutil"
)

func TestMain(m *testing.M) {
	for _, v := range os.Environ() { // no test may use the developer's account
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "AWS_") {
			_ = os.Unsetenv(name)
		}
	}
	testutil.VerifyMain(m)
}

func random(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

var content = random(1000)

// start returns a store with the prefix "a", whose object "x" has content.
func start(t *testing.T) (*s3test.Server, *s3.Store) {
	t.Helper()
	srv, err := s3test.Start()
	require.NoError(t, err)
	t.Cleanup(srv.Close)
	s := open(t, srv.Options("a"))
	require.NoError(t, put(t.Context(), s, "x", content))
	return srv, s
}

func open(t *testing.T, o s3.Options) *s3.Store {
	t.Helper()
	s, err := s3.Open(o)
	require.NoError(t, err)
	s.Hurry()
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

// openAt returns a store that can reach only srv, whatever its endpoint is.
func openAt(t *testing.T, srv *s3test.Server, o s3.Options) *s3.Store {
	t.Helper()
	s := open(t, o)
	s.DialOnly(strings.TrimPrefix(srv.Endpoint, "http://"))
	return s
}

func put(ctx context.Context, s bucket.Store, name string, data []byte) error {
	return s.Put(ctx, bucket.Describe(name, data), bytes.NewReader(data))
}

func get(ctx context.Context, s bucket.Store, name string, at, size int64) ([]byte, error) {
	body, err := s.Get(ctx, name, at, size)
	if err != nil {
		return nil, err
	}
	defer body.Close()
	return io.ReadAll(body)
}

func load(ctx context.Context, s bucket.Store, name string) ([]byte, error) {
	data, _, err := s.Load(ctx, name)
	return data, err
}

func list(ctx context.Context, s bucket.Store, prefix string) (found []string, _ error) {
	for o, err := range s.List(ctx, prefix) {
		if err != nil {
			return found, err
		}
		found = append(found, fmt.Sprint(o.Name, ":", o.Size))
	}
	return found, nil
}

func errOf[T any](_ T, err error) error { return err }

// outcome lets one assertion check a result, and show the error if there is one.
func outcome[T any](v T, err error) any {
	if err != nil {
		return err.Error()
	}
	return v
}

// calls has a call of each kind. They succeed once on the store of start, in any order.
func calls(ctx context.Context, s bucket.Store) map[string]func() error {
	return map[string]func() error{
		"put":     func() error { return put(ctx, s, "x", content) },
		"get":     func() error { return errOf(get(ctx, s, "x", 1, 5)) },
		"load":    func() error { return errOf(load(ctx, s, "x")) },
		"replace": func() error { return s.Replace(ctx, "x2", content, "") },
		"list":    func() error { return errOf(list(ctx, s, "x")) },
		"delete":  func() error { return s.Delete(ctx, "x3") },
	}
}

func TestContract(t *testing.T) {
	srv, _ := start(t)
	for name, s := range map[string]bucket.Store{"memory": buckettest.New("s3://logd/c"), "s3": open(t, srv.Options("c"))} {
		t.Run(name, func(t *testing.T) {
			ctx, data := t.Context(), random(2<<20)
			require.Equal(t, "s3://logd/c", s.URL())
			require.NoError(t, bucket.Check(ctx, s, func(string) {}))

			o := bucket.Describe("p/1", data)
			require.NoError(t, s.Put(ctx, o, bytes.NewReader(data)))
			require.ErrorIs(t, s.Put(ctx, o, bytes.NewReader(make([]byte, o.Size))), bucket.ErrCorrupt)
			require.Error(t, s.Put(ctx, o, bytes.NewReader(data[:o.Size-1])))
			require.ErrorIs(t, s.Put(ctx, bucket.Object{Name: o.Name, Hash: o.Hash}, bytes.NewReader(data)), bucket.ErrCorrupt)
			require.NoError(t, bucket.CopyTo(ctx, s, io.Discard, o), "a bad body replaces nothing")

			for _, r := range [][2]int64{{0, 1}, {7, 300}, {o.Size - 1, 1}} {
				body, err := s.Get(ctx, o.Name, r[0], r[1])
				require.NoError(t, err)
				require.NoError(t, iotest.TestReader(body, data[r[0]:][:r[1]]))
				require.NoError(t, body.Close())
			}
			require.NoError(t, put(ctx, s, "p/empty", nil))
			require.ErrorIs(t, errOf(get(ctx, s, "p/empty", 0, 1)), bucket.ErrCorrupt)
			require.ErrorIs(t, errOf(get(ctx, s, o.Name, o.Size-1, 2)), bucket.ErrCorrupt)
			require.ErrorIs(t, errOf(get(ctx, s, o.Name, o.Size, 1)), bucket.ErrCorrupt)
			require.ErrorIs(t, errOf(get(ctx, s, "none", 0, 1)), bucket.ErrNotFound)

			require.NoError(t, s.Replace(ctx, "head", content, ""))
			require.Equal(t, []string{"p/1:2097152", "p/empty:0"}, outcome(list(ctx, s, "p/")))
			_, version, err := s.Load(ctx, "head")
			require.NoError(t, err)
			require.NoError(t, s.Delete(ctx, "head"))
			require.NoError(t, s.Delete(ctx, "head"))
			require.ErrorIs(t, s.Replace(ctx, "head", content, version), bucket.ErrChanged)

			ended, cancel := context.WithCancel(ctx)
			cancel()
			for op, call := range calls(ended, s) {
				require.ErrorIs(t, call(), context.Canceled, op)
			}
		})
	}
}

// The fake store verifies nothing, so this test computes Signature Version 4 and the checksums from what arrives.
func TestRequestsAreSigned(t *testing.T) {
	srv, _ := start(t)
	srv.SetFault(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		assert.True(t, s3test.IsSigned(r))
		body, _ := io.ReadAll(r.Body)
		sum := sha256.Sum256(body)
		if r.Method == http.MethodPut {
			assert.Equal(t, base64.StdEncoding.EncodeToString(sum[:]), r.Header.Get("X-Amz-Checksum-Sha256"))
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		store.ServeHTTP(w, r)
	})
	require.NoError(t, bucket.Check(t.Context(), open(t, srv.Options("env=prod/x a+b&c%")), func(string) {}))
}

func TestEachCallIsOneRequest(t *testing.T) {
	srv, _ := start(t)
	o, reg := srv.Options("a"), prometheus.NewRegistry()
	o.Region, o.Registerer = "", reg
	s := open(t, o)
	require.Equal(t, content[3:10], outcome(get(t.Context(), s, "x", 3, 7)))
	require.EqualValues(t, 7, testutil.Metrics(t, reg)["logd_bucket_transferred_bytes_total download"])
	for op, call := range calls(t.Context(), s) {
		require.NoError(t, call(), op)
	}
	require.Equal(t, map[string]int{"put": 2, "get": 2, "load": 1, "replace": 1, "list": 1, "delete": 1}, srv.Requests())

	srv.SetFault(first(2, s3test.Refuse(503, "SlowDown")))
	require.ErrorIs(t, errOf(load(t.Context(), s, "none")), bucket.ErrNotFound)
	require.Subset(t, testutil.Metrics(t, reg), map[string]float64{
		"logd_bucket_requests_total get ok":          2,
		"logd_bucket_requests_total load throttled":  2,
		"logd_bucket_requests_total load not_found":  1,
		"logd_bucket_transferred_bytes_total upload": 2000,
	})
	series, err := testutil.FindSeries(reg, "logd_bucket_request_duration_seconds")
	require.NoError(t, err)
	for _, m := range series {
		require.NotZero(t, m.GetHistogram().GetSampleCount(), "%v", m.GetLabel())
	}
}

func TestParallelReadsKeepTheirConnections(t *testing.T) {
	const readers = 64
	srv, s := start(t)
	var seen sync.Map
	for round := range 2 {
		var arrived sync.WaitGroup
		arrived.Add(readers)
		srv.SetFault(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
			_, reused := seen.Swap(r.RemoteAddr, true)
			assert.Equal(t, round > 0, reused)
			arrived.Done()
			arrived.Wait()
			store.ServeHTTP(w, r)
		})
		var g errgroup.Group
		for range readers {
			g.Go(calls(t.Context(), s)["get"])
		}
		require.NoError(t, g.Wait())
	}
}

func TestLoadIsLimited(t *testing.T) {
	_, s := start(t)
	require.NoError(t, put(t.Context(), s, "x", make([]byte, bucket.MaxLoadBytes+1)))
	require.ErrorContains(t, errOf(load(t.Context(), s, "x")), "exceeds the limit")
}

func TestCopy(t *testing.T) {
	srv, from := start(t)
	_, elsewhere := start(t)
	ctx, to, o := t.Context(), open(t, srv.Options("b")), bucket.Describe("x", content)
	for _, other := range []bucket.Store{to, elsewhere, buckettest.New("m")} {
		require.ErrorIs(t, to.Copy(ctx, other, o), errors.ErrUnsupported)
	}
	require.ErrorIs(t, to.Copy(ctx, from, bucket.Describe("none", content)), bucket.ErrNotFound)
	require.ErrorIs(t, to.Copy(ctx, from, bucket.Describe("x", make([]byte, o.Size))), bucket.ErrCorrupt)
	require.Empty(t, outcome(list(ctx, to, "")))

	srv.SetFault(first(1, s3test.Refuse(200, "InternalError")))
	require.NoError(t, to.Copy(ctx, from, o))
	require.Equal(t, content, outcome(load(ctx, to, "x")))

	srv.SetFault(respond(200, "<CopyObjectResult><ChecksumSHA256>"+base64.StdEncoding.EncodeToString([]byte(o.Hash))+"</ChecksumSHA256></CopyObjectResult>"))
	require.NoError(t, to.Copy(ctx, from, o), "the right checksum saves the download")
}
