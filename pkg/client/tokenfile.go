package client

import (
	"context"
	"io/fs"
	"os"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/pkg/apierr"
)

// WithTokenFile is like [WithToken] for a token that something else renews in a file, as Kubernetes does for a service
// account. Each call sends the file's current token. While the file is missing or empty, calls send the last token.
//
// When a token expires, a [Producer] and all readers continue on a new stream. Only a bare [ProduceStream] ends, with DRAINING.
func WithTokenFile(path string) grpc.DialOption {
	return tokenOption{grpc.WithPerRPCCredentials(&tokenFile{path: path})}
}

// maxTokenAge bounds how long a change can go unnoticed if it leaves the file's size and time as they were.
const maxTokenAge = time.Second

// tokenFile implements credentials.PerRPCCredentials.
type tokenFile struct {
	path string

	mu     sync.Mutex
	token  string      // empty until the first good read; guarded by mu
	info   fs.FileInfo // of the file before that read; guarded by mu
	readAt time.Time   // guarded by mu
}

func (f *tokenFile) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	token, err := f.current()
	// A script that redirects its output into the file empties it first.
	if token == "" {
		return nil, apierr.Unauthenticated{Why: "cannot read the token: " + err.Error()}
	}
	return bearer(token).GetRequestMetadata(ctx)
}

func (*tokenFile) RequireTransportSecurity() bool { return false }

// current returns the newest token that the file has had. An error says why the file has none now.
func (f *tokenFile) current() (string, error) {
	info, err := os.Stat(f.path)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil || f.isFresh(info) {
		return f.token, err
	}
	token, err := files.ReadToken(f.path)
	if err != nil {
		return f.token, err
	}
	f.token = token
	f.info = info
	f.readAt = time.Now()
	return token, nil
}

// isFresh returns whether reading the file that now has info would bring nothing new. mu is held.
func (f *tokenFile) isFresh(info fs.FileInfo) bool {
	if f.token == "" {
		return false
	}
	if !info.Mode().IsRegular() { // a second read of a pipe could wait for ever
		return true
	}
	isSame := os.SameFile(info, f.info) && info.ModTime().Equal(f.info.ModTime()) && info.Size() == f.info.Size()
	return isSame && time.Since(f.readAt) < maxTokenAge
}
