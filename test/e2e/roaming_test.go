package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/history"
)

// roamingClient is a client with its own session that moves between proxies and sends its position with each call. It
// switches to the other proxy when one is down.
type roamingClient struct {
	c          *workload
	name       string
	conns      []grpc.ClientConnInterface // one per proxy
	streams    []grpc.ClientConnInterface // one per proxy, for the streams that m.follow opens
	proxyIndex int                        // index of its current proxy
	topic      string                     // the topic of the current step
	steps      []func(p int) error

	cluster  string
	position uint64            // the highest position that it has received
	next     map[string]uint64 // by topic: the session has seen the offsets below it
	requests int
}

// newRoamingClient makes a client of these proxies.
func (c *workload) newRoamingClient(i int, proxies ...*harness.Proxy) *roamingClient {
	m := &roamingClient{c: c, name: fmt.Sprint("mover ", i), next: map[string]uint64{}}
	m.steps = []func(p int) error{m.write, m.reread, m.readBeyondEnd, m.getOffsets, m.follow}
	for _, p := range proxies {
		identity := history.Caller{Name: m.name + " at " + p.Name, Session: m.name, Principal: appPrincipal}
		// Reconnect quickly, so that the client meets a proxy that has just started.
		quick := grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 20 * time.Millisecond, MaxDelay: 50 * time.Millisecond},
			MinConnectTimeout: 5 * time.Second,
		}
		conn := c.w.naiveTo(p, grpc.WithConnectParams(quick))
		m.conns = append(m.conns, c.recorder.Conn(conn, identity))
		if len(c.topics) > 1 {
			identity.Session = "" // a stream returns offsets in a topic, from which the client learns no position
		}
		m.streams = append(m.streams, c.recorder.Conn(conn, identity))
	}
	return m
}

// knownNext returns the offset in the current topic below which the session knows that records exist.
func (m *roamingClient) knownNext() uint64 {
	if len(m.c.topics) == 1 {
		return m.position
	}
	return m.next[m.topic]
}

// context returns a context whose metadata has the session's name and position.
func (m *roamingClient) context() context.Context {
	ctx := metadata.AppendToOutgoingContext(m.c.ctx, "logd-session", m.name)
	if m.cluster != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "logd-position", fmt.Sprintf("%s:%d", m.cluster, m.position))
	}
	return ctx
}

// advancePosition advances the session's position to the one in a response header.
func (m *roamingClient) advancePosition(md metadata.MD) {
	for _, v := range md.Get("logd-position") {
		cluster, offset, _ := strings.Cut(v, ":")
		if n, err := strconv.ParseUint(offset, 10, 64); err == nil {
			m.cluster, m.position = cluster, max(m.position, n)
		}
	}
}

// switchProxy goes to another proxy.
func (m *roamingClient) switchProxy() {
	m.proxyIndex = (m.proxyIndex + 1) % len(m.conns)
	m.c.moves.Add(1)
}

// do repeats the call until a proxy answers. It switches to the other proxy if one was killed or is not ready yet. It
// returns any other error.
func (m *roamingClient) do(call func(ctx context.Context, client logv1.LogClient, header grpc.CallOption) error) error {
	for {
		var md metadata.MD
		err := call(m.context(), logv1.NewLogClient(harness.InTopic(m.conns[m.proxyIndex], m.topic)), grpc.Header(&md))
		m.advancePosition(md)
		if err == nil {
			return nil
		}
		isProxyDown := status.Code(err) == codes.Unavailable && apierr.ReasonOf(err) == ""
		if m.c.ctx.Err() != nil || !isProxyDown {
			return err
		}
		m.switchProxy()
		harness.Sleep(m.c.ctx, rand.N(100*time.Millisecond))
	}
}

func (m *roamingClient) run(p int) {
	for !m.c.isStopped() {
		if rand.IntN(2) == 0 {
			m.switchProxy()
		}
		m.topic = m.c.topic(rand.Int())
		if err := m.steps[rand.IntN(len(m.steps))](p); err != nil {
			m.c.fail(fmt.Errorf("%s: %w", m.name, err))
			return
		}
		m.c.think(20 * time.Millisecond)
	}
}

// write appends a record.
func (m *roamingClient) write(p int) error {
	req := m.nextRequest(p)
	return m.appendOnce(1, func(ctx context.Context, client logv1.LogClient, header grpc.CallOption) error {
		resp, err := client.Produce(ctx, req, header)
		if err == nil {
			m.next[m.topic] = resp.GetOffset() + 1
		}
		return err
	})
}

// nextRequest returns the client's next record.
func (m *roamingClient) nextRequest(p int) *logv1.ProduceRequest {
	m.requests++
	return numberedRequest(p, m.requests)
}

// appendOnce makes a call that appends the given number of records, and retries it under one request id as often as
// needed. Sometimes it repeats the call after it has succeeded.
func (m *roamingClient) appendOnce(records uint64, call func(context.Context, logv1.LogClient, grpc.CallOption) error) error {
	id := fmt.Sprint(m.name, " ", m.requests)
	withID := func(ctx context.Context, client logv1.LogClient, header grpc.CallOption) error {
		return call(metadata.AppendToOutgoingContext(ctx, "logd-request-id", id), client, header)
	}
	if err := m.do(withID); err != nil {
		return err
	}
	m.c.appended.Add(records)
	if rand.IntN(4) > 0 {
		return nil
	}
	m.switchProxy()
	return m.do(withID)
}

// reread reads a recent record that the session knows to exist.
func (m *roamingClient) reread(int) error {
	if m.knownNext() == 0 {
		return nil
	}
	req := &logv1.ConsumeRequest{Offset: m.knownNext() - 1 - rand.Uint64N(min(m.knownNext(), 20)), Linearizable: rand.IntN(4) == 0}
	return m.do(func(ctx context.Context, client logv1.LogClient, header grpc.CallOption) error {
		_, err := client.Consume(ctx, req, header)
		return err
	})
}

// readBeyondEnd reads at the end of the log as the session knows it, or a little further.
func (m *roamingClient) readBeyondEnd(int) error {
	req := &logv1.ConsumeRequest{Offset: m.knownNext() + rand.Uint64N(10), Linearizable: rand.IntN(3) == 0}
	return ignoreReason(apierr.ReasonOutOfRange, m.do(func(ctx context.Context, client logv1.LogClient, header grpc.CallOption) error {
		_, err := client.Consume(ctx, req, header)
		return err
	}))
}

func (m *roamingClient) getOffsets(int) error {
	return m.do(func(ctx context.Context, client logv1.LogClient, header grpc.CallOption) error {
		resp, err := client.GetOffsets(ctx, &logv1.GetOffsetsRequest{}, header)
		m.next[m.topic] = max(m.next[m.topic], resp.GetNext())
		return err
	})
}

// follow opens a stream at or just before the end of the topic as the session knows it, reads a few records, and closes
// the stream. Without named topics, offsets are positions, so each record advances the session's position at once.
func (m *roamingClient) follow(int) error {
	from := m.knownNext() - min(m.knownNext(), rand.Uint64N(5))
	for left := 1 + rand.IntN(20); left > 0 && m.c.stopCtx.Err() == nil; {
		err := m.do(func(ctx context.Context, _ logv1.LogClient, _ grpc.CallOption) error {
			client := logv1.NewLogClient(harness.InTopic(m.streams[m.proxyIndex], m.topic))
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			defer context.AfterFunc(m.c.stopCtx, cancel)() // the producers may have stopped
			s, err := client.ConsumeStream(ctx, &logv1.ConsumeRequest{Offset: from, WithBatches: rand.IntN(2) == 0})
			if err != nil {
				return err
			}
			for left > 0 {
				resp, err := s.Recv()
				switch {
				case errors.Is(err, io.EOF):
					return fmt.Errorf("the stream ended at %d", from)
				case err != nil:
					return err
				}
				records := harness.RecordsOf(resp)
				left -= len(records)
				from = records[len(records)-1].GetOffset() + 1
				if m.cluster != "" {
					m.position = max(m.position, from)
				}
			}
			return nil
		})
		if status.Code(err) == codes.Canceled && m.c.stopCtx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}
