package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/experimental"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
	"github.com/logd-io/logd/internal/wire/batched"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// DefaultAddress is where a sidecar listens.
const DefaultAddress = "127.0.0.1:8410"

// Client is one connection. It is safe for concurrent use.
type Client struct {
	conn   *grpc.ClientConn
	log    logv1.LogClient
	topics logv1.TopicsClient
	jobs   logv1.JobsClient
	keys   logv1.KeysClient

	hasOptions bool                       // Dial got options of gRPC
	lateHeader *atomic.Pointer[time.Time] // when ProduceBatchStream last failed to send its header in time
	gets       *getJoiner                 // nil: each Get makes its own call
}

// maxResponseBytes replaces gRPC's limit of 4 MiB, at which a reader would stop before a large record of a Kafka client.
const maxResponseBytes = 16 << 20

// The sizes of a connection's read buffer.
const (
	plainReadBytes  = 256 << 10 // a large response in one system call; on a socket, gRPC holds the buffer only while it has content
	secureReadBytes = 32 << 10  // gRPC's default, since TLS returns at most 16 KiB at a time
)

// Target converts an address to a target for grpc.NewClient. The address is host:port, or a unix socket
// as unix:///path or /path.
func Target(address string) (string, error) {
	switch {
	case address == "":
		return "", errors.New("no address")
	case strings.HasPrefix(address, "/"):
		return "unix://" + address, nil
	case strings.HasPrefix(address, "unix:///"):
		return address, nil
	case strings.Contains(address, "://"):
		return "", fmt.Errorf("address %q: write host:port or unix:///path", address)
	case !strings.Contains(address, ":"):
		return "", fmt.Errorf("address %q: no port", address)
	}
	return "dns:///" + address, nil
}

// Dial returns a client of the proxy or node at address. A nil conf means plaintext, as for a sidecar. An empty conf
// means TLS with the system's CAs; set its RootCAs to trust others. Pass [WithToken] or [WithTokenFile] for a token.
// The client connects at its first call. opts are applied after Dial's own options. With any option but those two,
// concurrent reads by key share no calls: see [Key.Get].
func Dial(address string, conf *tls.Config, opts ...grpc.DialOption) (*Client, error) {
	target, err := Target(address)
	if err != nil {
		return nil, err
	}
	creds := insecure.NewCredentials()
	readBytes := plainReadBytes
	if conf != nil {
		creds = credentials.NewTLS(conf)
		readBytes = secureReadBytes
	}
	conn, err := grpc.NewClient(target, slices.Concat([]grpc.DialOption{
		grpc.WithTransportCredentials(creds),
		grpc.WithNoProxy(), // never connect through an HTTP proxy
		grpc.WithUserAgent("logd-client"),
		grpc.WithDisableServiceConfig(),
		grpc.WithDisableRetry(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseBytes)),
		grpc.WithReadBufferSize(readBytes),
		experimental.WithBufferPool(&buffers.Pool), // gRPC's own pool clears the buffer of each frame
		// A server that restarts is back in a moment. By default, gRPC's pause between attempts grows to
		// two minutes.
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: reconnectBackoff(), MinConnectTimeout: 20 * time.Second}),
	}, opts, []grpc.DialOption{
		grpc.WithResolvers(new(resolverBuilder)),                 // gRPC takes a scheme's first resolver
		grpc.WithChainStreamInterceptor(batched.DecompressAhead), // below the caller's interceptors
	})...)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", address, err)
	}
	return &Client{
		conn: conn, log: logv1.NewLogClient(conn), topics: logv1.NewTopicsClient(conn), jobs: logv1.NewJobsClient(conn), keys: logv1.NewKeysClient(conn),
		hasOptions: len(opts) > 0, lateHeader: new(atomic.Pointer[time.Time]),
		gets: newGetJoiner(logv1.NewKeysClient(conn), opts),
	}, nil
}

// reconnectBackoff returns gRPC's default backoff for reconnecting, with the longest pause cut to a second.
func reconnectBackoff() backoff.Config {
	cfg := backoff.DefaultConfig
	cfg.MaxDelay = time.Second
	return cfg
}

// Conn returns the connection, for other services of the same server.
func (c *Client) Conn() *grpc.ClientConn { return c.conn }

// Close ends the connection and everything on it.
func (c *Client) Close() error { return c.conn.Close() }

// ReadLinearizable returns the record at offset. It sees every record that was acknowledged to any
// client before the call, so OFFSET_OUT_OF_RANGE means that the offset really is outside the log. It
// costs the cluster a round trip to the leader and a majority.
func (c *Client) ReadLinearizable(ctx context.Context, offset uint64) (*logv1.Record, error) {
	return c.Log().ReadLinearizable(ctx, offset)
}

// Read returns the record at offset. Outside the log the error is an apierr.OutOfRange, and for a compacted
// record an apierr.Compacted. Through a proxy it sees at least what this client has written and read before.
func (c *Client) Read(ctx context.Context, offset uint64) (*logv1.Record, error) {
	return c.Log().Read(ctx, offset)
}

// Produce appends one record and returns its offset. The record is not changed.
func (c *Client) Produce(ctx context.Context, record *logv1.Record) (uint64, error) {
	return c.Log().Produce(ctx, record)
}

// Servers returns the servers that a client may talk to.
func (c *Client) Servers(ctx context.Context) ([]*logv1.Server, error) {
	res, err := c.log.GetServers(ctx, &logv1.GetServersRequest{})
	return res.GetServers(), err
}

// Offsets is the readable range of the log: [Lowest, Next).
type Offsets struct{ Lowest, Next uint64 }

// Offsets returns the readable range of the log.
func (c *Client) Offsets(ctx context.Context) (Offsets, error) {
	return c.Log().Offsets(ctx)
}

// OffsetAt returns the first offset whose batch was appended at or after t, or the next offset if there
// is none.
func (c *Client) OffsetAt(ctx context.Context, t time.Time) (uint64, error) {
	return c.Log().OffsetAt(ctx, t)
}
