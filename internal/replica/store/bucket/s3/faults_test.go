package s3_test

import (
	"context"
	"encoding/pem"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3/s3test"
	"github.com/logd-io/logd/internal/testutil"
)

// first limits a fault to n requests.
func first(n int64, f s3test.Fault) s3test.Fault {
	var seen atomic.Int64
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if seen.Add(1) <= n {
			f(w, r, store)
		} else {
			store.ServeHTTP(w, r)
		}
	}
}

func respond(status int, body string) s3test.Fault {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

// cut closes the connection after n bytes of the response's body.
func cut(n int) s3test.Fault {
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		whole := httptest.NewRecorder()
		store.ServeHTTP(whole, r)
		maps.Copy(w.Header(), whole.Header())
		w.WriteHeader(whole.Code)
		_, _ = w.Write(whole.Body.Next(n))
		_ = http.NewResponseController(w).Flush()
		s3test.Outage(w, r, store)
	}
}

func TestPassingFailuresAreRetried(t *testing.T) {
	for name, f := range map[string]s3test.Fault{
		"outage": s3test.Outage, "throttling": s3test.Refuse(503, "SlowDown"), "rate limit": respond(429, ""),
		"gateway": respond(502, "<html>"), "conflict": s3test.Refuse(409, "ConditionalRequestConflict"),
	} {
		srv, s := start(t)
		for op, call := range calls(t.Context(), s) {
			srv.SetFault(first(s3.MaxAttempts-1, f))
			require.NoError(t, call(), "%s, %s", name, op)
		}
	}
}

func TestLastingFailuresAreExplained(t *testing.T) {
	srv, s := start(t)
	for _, c := range []struct {
		fault    s3test.Fault
		requests int
		want     string
	}{
		{s3test.Outage, s3.MaxAttempts, "and the network"},
		{s3test.Refuse(503, "SlowDown"), s3.MaxAttempts, "limits the rate"},
		{s3test.Refuse(409, "ConditionalRequestConflict"), s3.MaxAttempts, "if that lasts"},
		{s3test.Refuse(404, "NoSuchBucket"), 1, `create the bucket "logd"`},
		{s3test.Refuse(403, "AccessDenied"), 1, "allow s3:"},
		{s3test.Refuse(403, "RequestTimeTooSkewed"), 1, "clock"},
		{s3test.Refuse(403, "InvalidObjectState"), 1, "archived"},
		{s3test.Refuse(400, "KMS.DisabledException"), 1, "KMS key"},
		{s3test.Refuse(501, "NotImplemented"), 1, "upgrade the store"},
		{s3test.Refuse(400, "ExpiredToken"), 2, srv.CredentialsFile + " have expired"},
		{respond(403, "<Error><Code>SignatureDoesNotMatch</Code><Message>"+s3test.SecretKey+"</Message></Error>"), 2, "check the credentials"},
		{respond(400, "<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-west-1</Region></Error>"), 1, `set the region to "eu-west-1"`},
		{respond(404, "<html><Code>NoSuchKey</Code></html>"), 1, "S3 API"},
		{respond(404, ""), 1, "S3 API"},
		{respond(200, "<html>Please sign in</html>"), 1, "S3 API"},
	} {
		srv.SetFault(c.fault)
		for op, call := range calls(t.Context(), s) {
			require.NoError(t, s.Close()) // net/http repeats a read that fails on an old connection
			before := srv.Requests()[op]
			err := call()
			require.ErrorContains(t, err, c.want, op)
			require.ErrorContains(t, err, op+" s3://logd/a/x")
			require.NotContains(t, err.Error(), s3test.SecretKey)
			require.Equal(t, c.requests, srv.Requests()[op]-before, "%v", err)
			for _, meaning := range []error{bucket.ErrNotFound, bucket.ErrChanged, bucket.ErrCorrupt, io.EOF} {
				require.NotErrorIs(t, err, meaning)
			}
		}
	}
}

func TestStoresDiffer(t *testing.T) {
	srv, s := start(t)
	srv.SetFault(s3test.Refuse(404, "NoSuchKey"))
	require.ErrorIs(t, s.Replace(t.Context(), "x", content, `"old"`), bucket.ErrChanged)
	require.NoError(t, s.Delete(t.Context(), "x"))
	srv.SetFault(s3test.IgnoreConditions)
	require.ErrorIs(t, bucket.Check(t.Context(), s, func(string) {}), bucket.ErrIgnoresConditions)

	setRange := func(to string) {
		srv.SetFault(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
			r.Header.Set("Range", to)
			store.ServeHTTP(w, r)
		})
	}
	setRange("")
	require.Equal(t, content[100:150], outcome(get(t.Context(), s, "x", 100, 50)))
	require.ErrorIs(t, errOf(get(t.Context(), s, "x", 990, 50)), bucket.ErrCorrupt)
	setRange("bytes=101-150")
	require.ErrorContains(t, errOf(get(t.Context(), s, "x", 100, 50)), "instead of one from 100")
}

func TestCutResponses(t *testing.T) {
	srv, s := start(t)
	ctx := t.Context()
	srv.SetFault(cut(100))
	require.Equal(t, content[50:], outcome(get(ctx, s, "x", 50, 950)))
	require.Equal(t, 10, srv.Requests()["get"])
	require.ErrorContains(t, errOf(load(ctx, s, "x")), "before the response was complete")

	srv.SetFault(cut(0))
	err := errOf(get(ctx, s, "x", 50, 950))
	require.ErrorContains(t, err, "before the response was complete")
	require.False(t, bucket.IsBad(err))

	srv.SetFault(first(1, cut(100)))
	body, err := s.Get(ctx, "x", 0, 1000)
	require.NoError(t, err)
	defer body.Close()
	require.NoError(t, put(ctx, s, "x", make([]byte, 1000)))
	require.ErrorContains(t, errOf(io.ReadAll(body)), "replaced while it was read")
}

func TestPagedListings(t *testing.T) {
	srv, s := start(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	require.NoError(t, put(ctx, open(t, srv.Options("ab")), "x", nil))
	for _, name := range []string{"1", "2", "3", "4"} {
		require.NoError(t, put(ctx, s, name, nil))
	}
	onLaterPages := func(f s3test.Fault) {
		srv.SetFault(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
			r.URL.RawQuery += "&max-keys=2"
			if r.URL.Query().Has("continuation-token") {
				f(w, r, store)
			} else {
				store.ServeHTTP(w, r)
			}
		})
	}
	onLaterPages(first(1, respond(200, "<ListBucketResult><Contents><Key>a/3</Key></Contents>")))
	require.Equal(t, []string{"1:0", "2:0", "3:0", "4:0", "x:1000"}, outcome(list(ctx, s, "")))
	require.Equal(t, 4, srv.Requests()["list"])
	require.Len(t, outcome(list(ctx, open(t, srv.Options("")), "")), 6)

	for i, f := range []s3test.Fault{
		cut(300), s3test.Outage, respond(200, ""),
		respond(200, "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>"),
		respond(200, "<ListBucketResult><Contents><Key>ab/x</Key></Contents></ListBucketResult>"),
		func(_ http.ResponseWriter, r *http.Request, _ http.Handler) { cancel(); <-r.Context().Done() },
	} {
		onLaterPages(f)
		found, err := list(ctx, s, "")
		require.Error(t, err, i)
		require.Len(t, found, 2, i)
	}
}

func TestTLS(t *testing.T) {
	srv, _ := start(t)
	secure := httptest.NewTLSServer(srv)
	defer secure.Close()
	o := srv.Options("a")
	o.Endpoint = strings.TrimPrefix(srv.Endpoint, "http://")
	require.ErrorContains(t, errOf(load(t.Context(), open(t, o), "x")), "write the endpoint as "+srv.Endpoint)
	o.Endpoint = secure.URL
	require.ErrorContains(t, errOf(load(t.Context(), open(t, o), "x")), "ca_file")
	o.CAFile = srv.CredentialsFile
	require.ErrorContains(t, errOf(s3.Open(o)), "has no certificate")
	o.CAFile = filepath.Join(t.TempDir(), "ca.pem")
	testutil.ReplaceFile(t, o.CAFile, "\ufeff"+string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secure.Certificate().Raw})))
	require.Equal(t, content, outcome(load(t.Context(), open(t, o), "x")))

	t.Setenv("AWS_CA_BUNDLE", o.CAFile+".missing")
	require.Empty(t, open(t, o).Warnings(), "the setting wins")
	require.Contains(t, open(t, srv.Options("a")).Warnings()[0], "AWS_CA_BUNDLE is ignored")
	t.Setenv("AWS_CA_BUNDLE", o.CAFile)
	o.CAFile = ""
	require.Equal(t, content, outcome(load(t.Context(), open(t, o), "x")))
}

func TestAnEndpointFromAVariableIsNamed(t *testing.T) {
	srv, _ := start(t)
	t.Setenv("AWS_ENDPOINT_URL", srv.Endpoint)
	o := srv.Options("a")
	require.Empty(t, open(t, o).Warnings())
	o.Endpoint = ""
	s := openAt(t, srv, o)
	require.Contains(t, s.Warnings()[0], srv.Endpoint+", from AWS_ENDPOINT_URL")
	require.Equal(t, content, outcome(load(t.Context(), s, "x")))
	srv.SetFault(s3test.Refuse(403, "InvalidAccessKeyId"))
	require.ErrorContains(t, errOf(load(t.Context(), s, "x")), "the endpoint is from AWS_ENDPOINT_URL")
}

// acceptOnly makes all other session tokens expire.
func acceptOnly(token string) s3test.Fault {
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Header.Get("X-Amz-Security-Token") == token {
			store.ServeHTTP(w, r)
		} else {
			s3test.Refuse(400, "ExpiredToken")(w, r, store)
		}
	}
}

func TestExpiredFileIsReadAgain(t *testing.T) {
	srv, s := start(t)
	call, old := calls(t.Context(), s)["put"], testutil.ReadFile(t, srv.CredentialsFile)
	srv.SetFault(acceptOnly("new"))
	testutil.ReplaceFile(t, srv.CredentialsFile, "")
	require.ErrorContains(t, call(), "renewing fails: AWS_ACCESS_KEY_ID is missing")
	testutil.ReplaceFile(t, srv.CredentialsFile, old+"aws_session_token = new")
	require.NoError(t, call())
}

func TestCredentialsFromTheEnvironment(t *testing.T) {
	srv, _ := start(t)
	o := srv.Options("a")
	o.CredentialsFile = ""
	require.ErrorContains(t, errOf(s3.Open(o)), "s3://logd/a: there are no credentials")

	var asked atomic.Int64
	var session atomic.Value
	sts := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked.Add(1)
		session.Store(r.FormValue("RoleSessionName"))
		token := r.FormValue("WebIdentityToken")
		if token == "revoked" {
			respond(403, "<Error><Code>AccessDenied</Code><Message>Bad token "+token+"</Message></Error>")(w, r, nil)
			return
		}
		fmt.Fprintf(w, `<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult>
			<Credentials><AccessKeyId>id</AccessKeyId><SecretAccessKey>secret</SecretAccessKey><SessionToken>%s-%s</SessionToken>
			<Expiration>%s</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`,
			r.FormValue("RoleArn"), token, time.Now().Add(time.Hour).Format(time.RFC3339))
	}))
	defer sts.Close()
	file := filepath.Join(t.TempDir(), "token")
	t.Setenv("AWS_ENDPOINT_URL_STS", sts.URL)
	t.Setenv("AWS_WEB_IDENTITY_TOKEN_FILE", file)
	t.Setenv("AWS_ROLE_ARN", "role")
	t.Setenv("AWS_ROLE_SESSION_NAME", "logd-0")
	call := calls(t.Context(), open(t, o))["get"]
	for _, token := range []string{"one", "one", "two"} {
		testutil.ReplaceFile(t, file, token+"\r\n")
		srv.SetFault(acceptOnly("role-" + token))
		require.NoError(t, call())
	}
	require.EqualValues(t, 2, asked.Load())
	require.Equal(t, "logd-0", session.Load())
	t.Setenv("AWS_ROLE_SESSION_NAME", "$(POD NAME)")
	t.Setenv("AWS_PROFILE", "other")
	s := open(t, o)
	require.Regexp(t, "AWS_ROLE_SESSION_NAME is ignored.*AWS_PROFILE is ignored", s.Warnings())
	require.Equal(t, content, outcome(load(t.Context(), s, "x")))
	require.Regexp(t, `^\d+$`, session.Load())
	testutil.ReplaceFile(t, file, "revoked")
	require.ErrorContains(t, errOf(load(t.Context(), open(t, o), "x")), "Bad token [redacted]; check")

	t.Setenv("AWS_ACCESS_KEY_ID", "id\r")
	require.ErrorContains(t, errOf(s3.Open(o)), "AWS_SECRET_ACCESS_KEY is missing")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	t.Setenv("AWS_SESSION_TOKEN", `"quoted"`)
	srv.SetFault(acceptOnly("quoted"))
	require.Equal(t, content, outcome(load(t.Context(), open(t, o), "x")))
}
