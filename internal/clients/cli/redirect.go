package cli

import (
	"context"
	"errors"
	"sync"

	"google.golang.org/grpc"

	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// LeaderClient is a client for long-running commands, which must follow changes of the leader. It sends calls to the
// original server until that server names a leader, and then to the leader. If the leader does not respond, it goes
// back to the original server. It never retries a call: the caller does that after NOT_LEADER.
type LeaderClient struct {
	*client.Client
	connect *Connect
	opts    []grpc.DialOption

	mu      sync.Mutex
	leader  *client.Client                 // nil: none is known; guarded by mu
	leaders map[destination]*client.Client // all leaders so far; nil after Close; guarded by mu
	others  []destination                  // what to try in turn while no server responds; guarded by mu
}

// destination is a target of calls. The zero value is the original server.
type destination struct{ id, address string }

// DialLeader is Dial for a LeaderClient.
func (c *Connect) DialLeader(opts ...grpc.DialOption) (_ *LeaderClient, err error) {
	l := &LeaderClient{connect: c, opts: opts, leaders: map[destination]*client.Client{}}
	l.Client, err = c.dial(append(opts, grpc.WithChainUnaryInterceptor(l.call), grpc.WithChainStreamInterceptor(l.open))...)
	if err != nil {
		return nil, err
	}
	return l, nil
}

// LearnServers lets later calls outlast the original server, if that names others.
func (l *LeaderClient) LearnServers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, l.connect.Timeout)
	defer cancel()
	servers, _ := l.Servers(ctx) // the next call reports a failure
	l.mu.Lock()
	defer l.mu.Unlock()
	l.others = []destination{{}}
	for _, s := range servers {
		l.others = append(l.others, destination{s.GetId(), s.GetRpcAddr()})
	}
}

// Close ends all connections.
func (l *LeaderClient) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.Client.Close()
	for _, c := range l.leaders {
		err = errors.Join(err, c.Close())
	}
	l.leaders = nil
	return err
}

// target returns the connection for the next call.
func (l *LeaderClient) target() *grpc.ClientConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.leader != nil {
		return l.leader.Conn()
	}
	return l.Conn()
}

// updateTarget chooses the target of later calls from the error of a call, and returns err unchanged. If the server did
// not respond or says to retry elsewhere, the target becomes the leader that err names, or else the original server.
func (l *LeaderClient) updateTarget(err error) error {
	info, _ := apierr.From(err)
	isRightServer := apierr.Answered(err) && apierr.RetryOf(info.Reason) != apierr.RetryElsewhere
	if err == nil || isRightServer || Code(err) == "Canceled" {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	notLeader, _ := errors.AsType[apierr.NotLeader](info.Err())
	next := destination{notLeader.Leader, notLeader.Address}
	if len(l.others) > 0 && !apierr.Answered(err) {
		next = l.others[0]
		l.others = append(l.others[1:], next)
	}
	l.leader = l.leaders[next]
	// leaders is nil after Close, when nothing would close a new connection.
	if l.leader == nil && next.address != "" && l.leaders != nil {
		if c, err := l.connect.At(next.id, next.address).dial(l.opts...); err == nil { // otherwise the caller keeps getting NOT_LEADER
			l.leader = c
			l.leaders[next] = c
		}
	}
	return err
}

func (l *LeaderClient) call(ctx context.Context, method string, req, reply any, _ *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return l.updateTarget(invoke(ctx, method, req, reply, l.target(), opts...))
}

func (l *LeaderClient) open(ctx context.Context, desc *grpc.StreamDesc, _ *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, l.target(), method, opts...)
	if err != nil {
		return nil, l.updateTarget(err)
	}
	return leaderStream{stream, l}, nil
}

// leaderStream passes the error that ends a stream to LeaderClient.updateTarget.
type leaderStream struct {
	grpc.ClientStream
	client *LeaderClient
}

// RecvMsg implements grpc.ClientStream.
func (s leaderStream) RecvMsg(m any) error { return s.client.updateTarget(s.ClientStream.RecvMsg(m)) }
