package s3_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3/s3test"
)

func check(t *testing.T, s bucket.Store) error { return bucket.Check(t.Context(), s, func(string) {}) }

func versionOf(t *testing.T, s bucket.Store, name string) string {
	t.Helper()
	_, version, err := s.Load(t.Context(), name)
	require.NoError(t, err)
	return version
}

func TestEachStoreFencesASecondWriter(t *testing.T) {
	for name, c := range map[string]struct {
		store         s3test.Fault
		endpoint, key string
	}{
		"Ceph":                  {store: s3test.Ceph},
		"KMS":                   {store: s3test.KMS("alias/logs"), key: " alias/logs\n"},
		"Google":                {store: s3test.Google(), endpoint: "http://storage.googleapis.com"},
		"Google behind a proxy": {store: s3test.Google(), key: "projects/p/locations/l/keyRings/r/cryptoKeys/k"},
	} {
		t.Run(name, func(t *testing.T) {
			srv, _ := start(t)
			srv.SetFault(c.store)
			ctx, o := t.Context(), srv.Options("env=prod/x a+b")
			o.KMSKey = c.key
			o.AddressingStyle = "path"
			if c.endpoint != "" {
				o.Endpoint = c.endpoint
			}
			old, successor := openAt(t, srv, o), openAt(t, srv, o)
			require.NoError(t, check(t, old))
			require.NoError(t, old.Replace(ctx, "head", []byte("old"), ""))
			stale := versionOf(t, old, "head")
			require.NoError(t, successor.Replace(ctx, "head", content, versionOf(t, successor, "head")))
			require.ErrorIs(t, old.Replace(ctx, "head", []byte("late"), stale), bucket.ErrChanged)
			require.ErrorIs(t, old.Replace(ctx, "head", []byte("late"), ""), bucket.ErrChanged)
			require.Equal(t, []string{"head:1000"}, outcome(list(ctx, old, "")), "no probe is left")

			before := srv.Requests()["replace"]
			require.NoError(t, successor.Replace(ctx, "head", content, versionOf(t, successor, "head")))
			require.Equal(t, before+1, srv.Requests()["replace"], "it remembers what the store needs")

			o.URL = "s3://logd/copy"
			require.NoError(t, openAt(t, srv, o).Copy(ctx, old, bucket.Describe("head", content)))
		})
	}
}

// ignoreBareETags is a store that skips an If-Match without quotes, and passes other requests to f.
func ignoreBareETags(f s3test.Fault) s3test.Fault {
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if !strings.Contains(r.Header.Get("If-Match"), `"`) {
			r.Header.Del("If-Match")
		}
		f(w, r, store)
	}
}

func TestAnIgnoredConditionIsNeverUsed(t *testing.T) {
	srv, s := start(t)
	srv.SetFault(ignoreBareETags(first(0, nil)))
	require.NoError(t, check(t, s), "a store that takes quotes gets no ETag without them")

	srv.SetFault(ignoreBareETags(s3test.Ceph))
	require.ErrorIs(t, check(t, s), bucket.ErrIgnoresConditions)
	require.ErrorIs(t, s.Replace(t.Context(), "x", []byte("new"), versionOf(t, s, "x")), bucket.ErrIgnoresConditions)
	require.Equal(t, []string{"x:1000"}, outcome(list(t.Context(), s, "")))

	srv.SetFault(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		w.Header().Set("X-Goog-Generation", "1")
		store.ServeHTTP(w, r)
	})
	require.ErrorIs(t, check(t, s), bucket.ErrIgnoresConditions, "it only looks like Google")
}

func TestTheSecondSpellingLosesToAWriterAtEachStep(t *testing.T) {
	const steps = 6 // the refusal, a read, three for the probe, and the write
	for step := range int64(steps) {
		srv, rival := start(t)
		s, version := open(t, srv.Options("a")), versionOf(t, rival, "x")
		var seen atomic.Int64
		srv.SetFault(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
			if seen.Add(1) == step+1 {
				assert.NoError(t, put(t.Context(), rival, "x", []byte("rival")))
			}
			s3test.Ceph(w, r, store)
		})
		require.ErrorIs(t, s.Replace(t.Context(), "x", []byte("new"), version), bucket.ErrChanged, step)
		require.Equal(t, []byte("rival"), outcome(load(t.Context(), s, "x")))
	}
}

func TestAFailureDuringTheSecondSpellingIsNoConflict(t *testing.T) {
	srv, s := start(t)
	version := versionOf(t, s, "x")
	for passed := range int64(6) {
		var seen atomic.Int64
		srv.SetFault(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
			if seen.Add(1) > passed {
				s3test.Refuse(503, "SlowDown")(w, r, store)
			} else {
				s3test.Ceph(w, r, store)
			}
		})
		require.ErrorContains(t, s.Replace(t.Context(), "x", []byte("new"), version), "SlowDown", passed)
	}
	srv.SetFault(s3test.Ceph)
	require.NoError(t, s.Replace(t.Context(), "x", []byte("new"), version))
}

func TestAnIgnoredKMSKeyIsRefused(t *testing.T) {
	srv, plain := start(t)
	o := srv.Options("b")
	o.KMSKey = "key"
	s := open(t, o)
	require.ErrorIs(t, check(t, s), bucket.ErrNotEncrypted)
	require.ErrorIs(t, s.Copy(t.Context(), plain, bucket.Describe("x", content)), bucket.ErrNotEncrypted)
	require.NoError(t, errOf(bucket.FindExpiry(t.Context(), s)))
	require.Empty(t, outcome(list(t.Context(), s, "")))

	srv.SetFault(s3test.Refuse(400, "InvalidArgument"))
	require.ErrorContains(t, check(t, s), `has the kms_key "key"`)
	srv.SetFault(s3test.KMS("key"))
	require.ErrorContains(t, check(t, plain), "set kms_key")
	o.KMSKey = "a\nb"
	require.ErrorContains(t, o.Validate(), "copy the key's ARN")
}

func TestErrorsNameTheStore(t *testing.T) {
	srv, _ := start(t)
	azure := func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		w.Header().Set("X-Ms-Request-Id", "1")
		s3test.Refuse(400, "InvalidAuthenticationInfo")(w, r, store)
	}
	for _, c := range []struct {
		host  string
		fault s3test.Fault
		want  string
	}{
		{"s3.us-west-004.backblazeb2.com", s3test.Refuse(501, "NotImplemented"), "Backblaze B2 cannot work"},
		{"azure.test", azure, "Azure Blob Storage cannot work"},
		{"storage.googleapis.com", s3test.Refuse(403, "AccessDenied"), "roles/storage.objectUser"},
	} {
		srv.SetFault(c.fault)
		o := srv.Options("a")
		o.Endpoint = "http://" + c.host
		require.ErrorContains(t, check(t, openAt(t, srv, o)), c.want)
	}
}

func TestGoogleAnnouncesAnExpiry(t *testing.T) {
	srv, s := start(t)
	srv.SetFault(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		w.Header().Set("X-Goog-Expiration", "Sun, 31 Jan 2100 00:00:00 GMT")
		store.ServeHTTP(w, r)
	})
	require.Equal(t, bucket.Expiry{Rule: "unnamed", At: time.Date(2100, 1, 31, 0, 0, 0, 0, time.UTC)}, outcome(s.Expiry(t.Context(), "x")))
}

func TestVirtualHostedRequests(t *testing.T) {
	srv, _ := start(t)
	srv.SetFault(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		assert.Equal(t, "logd.store.test:9000", r.Host)
		assert.True(t, s3test.IsSigned(r))
		r.URL.Path = "/logd" + r.URL.Path
		store.ServeHTTP(w, r)
	})
	o := srv.Options("a")
	o.Endpoint = "http://store.test:9000"
	o.AddressingStyle = "virtual"
	s := openAt(t, srv, o)
	require.NoError(t, check(t, s))
	require.Equal(t, content, outcome(load(t.Context(), s, "x")))
}
