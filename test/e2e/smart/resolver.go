package smart

import (
	"context"
	"net"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/attributes"
	"google.golang.org/grpc/resolver"

	"github.com/logd-io/logd/internal/base/wait"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

const scheme = "smart"

// The timeout of a request for the servers, and the pause before a failed one is retried. gRPC itself asks
// again only when a connection breaks, and there may be no connection.
const (
	resolveTimeout = 2 * time.Second
	retryDelay     = 200 * time.Millisecond
)

// builder makes one resolver per connection.
type builder struct{ opt Options }

func (builder) Scheme() string { return scheme }

func (b builder) Build(target resolver.Target, cc resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	conn, err := grpc.NewClient("passthrough:///"+target.Endpoint(), grpc.WithTransportCredentials(b.opt.Ask), grpc.WithNoProxy())
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &serverResolver{cc: cc, conn: conn, wake: make(chan struct{}, 1), cancel: cancel}
	if b.opt.AskOnRefusal {
		r.onRefusal = r
	}
	r.ResolveNow(resolver.ResolveNowOptions{})
	r.running.Go(func() { r.run(ctx) })
	return r, nil
}

// serverResolver is a resolver that asks one server for the list of servers.
type serverResolver struct {
	cc        resolver.ClientConn
	conn      *grpc.ClientConn // to that server
	onRefusal *serverResolver  // this resolver if Options.AskOnRefusal is set, otherwise nil
	wake      chan struct{}    // capacity 1: a call of GetServers is due
	cancel    context.CancelFunc
	running   sync.WaitGroup // the goroutine that executes run()
}

// ResolveNow implements resolver.Resolver; it does not wait for the answer.
func (r *serverResolver) ResolveNow(resolver.ResolveNowOptions) {
	wait.Wake(r.wake)
}

// Close implements resolver.Resolver.
func (r *serverResolver) Close() {
	r.cancel()
	r.running.Wait()
	_ = r.conn.Close()
}

func (r *serverResolver) run(ctx context.Context) {
	for {
		select {
		case <-r.wake:
		case <-ctx.Done():
			return
		}
		if err := r.resolve(ctx); err != nil && ctx.Err() == nil {
			r.cc.ReportError(err)
			timer := time.NewTimer(retryDelay)
			select {
			case <-timer.C:
				r.ResolveNow(resolver.ResolveNowOptions{})
			case <-ctx.Done():
			}
			timer.Stop()
		}
	}
}

// addressInfo holds the attributes of an address that the resolver passes to the picker.
type addressInfo struct {
	leader    bool
	onRefusal *serverResolver // to be asked after a refusal; may be nil
}

type addressInfoKey struct{}

func (r *serverResolver) resolve(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	resp, err := logv1.NewLogClient(r.conn).GetServers(ctx, &logv1.GetServersRequest{})
	if err != nil {
		return err
	}
	var addrs []resolver.Address
	for _, s := range resp.GetServers() {
		a := resolver.Address{
			Addr:       s.GetRpcAddr(),
			Attributes: attributes.New(addressInfoKey{}, addressInfo{s.GetIsLeader(), r.onRefusal}),
		}
		if !strings.HasPrefix(a.Addr, "unix:") {
			if host, _, err := net.SplitHostPort(a.Addr); err == nil {
				a.ServerName = host
			}
		}
		addrs = append(addrs, a)
	}
	// The balancer handles its own errors, such as an empty list.
	_ = r.cc.UpdateState(resolver.State{Addresses: addrs})
	return nil
}
