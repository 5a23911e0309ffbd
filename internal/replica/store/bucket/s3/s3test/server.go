// Package s3test has an S3 server on loopback, with its objects in memory. It checks no signatures or checksums.
// A Fault makes it fail, or behave like a certain store.
package s3test

import (
	"fmt"
	"html"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3"
)

// The server's only bucket, and the key in its CredentialsFile.
const (
	Bucket    = "logd"
	AccessKey = "test-access-key"
	SecretKey = "test-secret-key"
)

// Server is a running server.
type Server struct {
	Endpoint        string // like http://127.0.0.1:1234
	CredentialsFile string

	server *httptest.Server
	fake   http.Handler

	mu       sync.Mutex // guards the rest
	fault    Fault
	latency  time.Duration
	requests map[string]int
}

// Start starts a server on a free port.
func Start() (*Server, error) {
	backend := s3mem.New()
	if err := backend.CreateBucket(Bucket); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "s3test")
	if err != nil {
		return nil, err
	}
	s := &Server{CredentialsFile: filepath.Join(dir, "credentials"), fake: gofakes3.New(backend).Server(), requests: map[string]int{}}
	s.server = httptest.NewServer(s)
	s.Endpoint = s.server.URL
	text := "[default]\naws_access_key_id = " + AccessKey + "\naws_secret_access_key = " + SecretKey + "\n"
	if err := os.WriteFile(s.CredentialsFile, []byte(text), 0o600); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Close stops the server, and removes its file.
func (s *Server) Close() {
	_ = s.server.Config.Close() // ends the requests that a fault holds
	s.server.Close()
	_ = os.RemoveAll(filepath.Dir(s.CredentialsFile)) // it is temporary anyway
}

// Options returns the options for a prefix of the bucket.
func (s *Server) Options(prefix string) s3.Options {
	return s3.Options{URL: "s3://" + Bucket + "/" + prefix, Endpoint: s.Endpoint, Region: "us-east-1", CredentialsFile: s.CredentialsFile}
}

// SetFault applies f to the later requests. It may be nil.
func (s *Server) SetFault(f Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = f
}

// SetLatency delays each later request.
func (s *Server) SetLatency(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.latency = d
}

// Requests returns the number of requests so far, by Op.
func (s *Server) Requests() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.requests)
}

// Op names a request like the method of s3.Store that makes it: put, get, load, replace, list, delete or copy.
func Op(r *http.Request) string {
	switch {
	case r.URL.Query().Has("list-type"):
		return "list"
	case r.Method == http.MethodGet && r.Header.Get("Range") == "":
		return "load"
	case r.Header.Get("X-Amz-Copy-Source") != "", r.Header.Get("X-Goog-Copy-Source") != "":
		return "copy"
	case r.Header.Get("If-Match") != "", r.Header.Get("If-None-Match") != "", r.Header.Get("X-Goog-If-Generation-Match") != "":
		return "replace"
	}
	return strings.ToLower(r.Method)
}

// ServeHTTP lets another listener serve the same objects.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	s.requests[Op(r)]++
	fault, latency := s.fault, s.latency
	s.mu.Unlock()
	switch {
	case latency > 0 && wait.Sleep(r.Context(), latency) != nil:
		Outage(w, r, nil)
	case fault != nil:
		fault(w, r, s.fake)
	default:
		s.fake.ServeHTTP(w, r)
	}
}

// Fault handles a request. It may pass it on to the store.
type Fault func(w http.ResponseWriter, r *http.Request, store http.Handler)

// Outage is a Fault that closes the connection.
func Outage(http.ResponseWriter, *http.Request, http.Handler) { panic(http.ErrAbortHandler) }

// IgnoreConditions is the Fault of a store without conditional writes.
func IgnoreConditions(w http.ResponseWriter, r *http.Request, store http.Handler) {
	r.Header.Del("If-Match")
	r.Header.Del("If-None-Match")
	store.ServeHTTP(w, r)
}

// Refuse responds with an S3 error, like 503 and "SlowDown".
func Refuse(status int, code string) Fault {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", html.EscapeString(code), http.StatusText(status))
	}
}
