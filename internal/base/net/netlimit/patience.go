package netlimit

import (
	"context"
	"net"
	"time"
)

// Patience says how a server treats a client that does not read. Such a client may be dead, or just busy with a record.
type Patience struct {
	PingInterval time.Duration // a gRPC client that is silent for this long gets a ping
	Timeout      time.Duration // a client that neither reads nor responds for this long is cut off; 0: never
	AcceptsPings bool          // the client may ping as often as it likes
	// OnCut reports that the client was cut off after that time. isWatched says that the limit was that of Watch.
	OnCut func(after time.Duration, isWatched bool)
}

// IsLocal returns whether a connection from remote stays on this machine. The kernel closes such a connection when its
// client dies, so no timer has to.
func IsLocal(remote net.Addr) bool {
	tcp, ok := remote.(*net.TCPAddr)
	return !ok || tcp.IP.IsLoopback()
}

// Watcher is a client's connection. It has short timeouts in place of its Patience while it has any watch.
type Watcher interface {
	AddWatches(n int)
}

type watcherKey struct{}

// WithWatcher returns the context for the calls of a connection.
func WithWatcher(ctx context.Context, w Watcher) context.Context {
	return context.WithValue(ctx, watcherKey{}, w)
}

// Watch makes the server notice soon if the client of a call hangs, until stop is called. It is for a client that owns
// something for which others wait.
func Watch(ctx context.Context) (stop func()) {
	w, ok := ctx.Value(watcherKey{}).(Watcher)
	if !ok {
		return func() {}
	}
	w.AddWatches(1)
	return func() { w.AddWatches(-1) }
}
