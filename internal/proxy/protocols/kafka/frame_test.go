package kafka

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/net/netlimit"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/proxy/auth/caller"
	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/protocol"
)

// pipeServer returns a Server without nodes, whose handlers return empty responses.
func pipeServer(t *testing.T, spec route.Spec) (_ *Server, log *bytes.Buffer) {
	t.Helper()
	tables := new(route.Holder)
	tables.Publish(route.New(spec))
	r, err := relay.New(relay.Config{Tables: tables})
	require.NoError(t, err)
	log = new(bytes.Buffer)
	callers := caller.Listener{Memory: membudget.New(64<<20, nil)}
	s, err := New(Config{
		Relay: r, Logger: hclog.New(&hclog.LoggerOptions{Output: log}), Registerer: prometheus.NewRegistry(),
		Memory: callers.Memory, HandshakeTimeout: time.Minute,
		Handshake: func(raw net.Conn) (net.Conn, *caller.Conn, error) {
			return raw, callers.NewConn("", func(string) error { return nil }), nil
		},
		Patience: func(net.Addr) netlimit.Patience { return netlimit.Patience{} },
		Admit:    func(context.Context, bool) (func(), error) { return func() {}, nil },
	})
	require.NoError(t, err)
	s.apis = slices.DeleteFunc(s.apis, func(a api) bool { return a.start != nil })
	for i := range s.apis {
		if !s.apis[i].isOpen {
			s.apis[i].serve = func(_ *request, _ context.Context, req kmsg.Request) (response, error) {
				return req.ResponseKind(), nil
			}
		}
	}
	t.Cleanup(func() {
		s.Close()
		require.NoError(t, r.Close())
		for _, use := range []membudget.Use{membudget.Calls, membudget.Requests, membudget.Responses} {
			require.Zero(t, s.Memory.Usage(use).Reserved)
		}
	})
	return s, log
}

// connectPipe returns the client's end of a connection, and a channel that is closed when the server has let go of it.
func connectPipe(s *Server) (_ net.Conn, ended <-chan struct{}) {
	near, far := net.Pipe()
	done := make(chan struct{})
	s.serving.Go(func() {
		defer close(done)
		s.serveConn(far, "")
	})
	return near, done
}

func framed(req kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, 1)
}

// requireSurvives sends any bytes. The connection must end with its client, and release its memory (KF9).
func requireSurvives(t *testing.T, sent []byte) {
	s, _ := pipeServer(t, route.Spec{})
	client, ended := connectPipe(s)
	var reader sync.WaitGroup
	reader.Go(func() { _, _ = io.Copy(io.Discard, client) })
	_, _ = client.Write(sent) // the server may close the connection first
	require.NoError(t, client.Close())
	reader.Wait()
	<-ended
}

func TestCorruptFramesReleaseTheirMemory(t *testing.T) {
	rng := rand.New(rand.NewPCG(4, 4))
	for range 3 {
		for pair := range slices.Chunk(randomRequests(rng), 2) {
			sent := append(framed(pair[0]), framed(pair[len(pair)-1])...)
			sent[rng.IntN(min(len(sent), 40))] = byte(rng.Uint32())
			requireSurvives(t, sent)
		}
	}
}

func FuzzFrames(f *testing.F) {
	for _, req := range randomRequests(rand.New(rand.NewPCG(5, 5))) {
		f.Add(framed(req))
	}
	f.Add(kbin.AppendBytes(framed(&kmsg.SASLHandshakeRequest{Mechanism: saslPlain}), []byte("\x00user\x00token")))
	f.Fuzz(requireSurvives)
}

func TestNodesThatAreTooOldCloseConnectionsWithTheRemedy(t *testing.T) {
	s, log := pipeServer(t, route.Spec{TooOld: protocol.TooOld("node a")})
	client, ended := connectPipe(s)
	_, err := client.Write(framed(new(kmsg.ApiVersionsRequest)))
	require.NoError(t, err)
	<-ended
	require.Contains(t, log.String(), "logd operator upgrade")
}

func TestAClientThatDoesNotReadIsClosedOnlyWhileOthersWaitForMemory(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s, log := pipeServer(t, route.Spec{})
		client, ended := connectPipe(s)
		_, err := client.Write(framed(new(kmsg.ApiVersionsRequest)))
		require.NoError(t, err)
		require.True(t, wait.SleepUnless(10*time.Minute, ended))

		for _, use := range []membudget.Use{membudget.Requests, membudget.Expansion, membudget.Streams} {
			full, waiting := s.Memory.For("other").Reserve(use), s.Memory.For("other").Reserve(use)
			full.Set(s.Memory.Limit())
			require.Error(t, waiting.WaitBriefly(t.Context(), 1<<20))
			full.Release()
			require.False(t, wait.IsClosed(ended), "it holds nothing of use %d", use)
		}

		all := s.Memory.For("other").Reserve(membudget.Responses)
		defer all.Release()
		require.NoError(t, all.Wait(t.Context(), s.Memory.Limit()))
		<-ended
		require.Contains(t, log.String(), "other requests wait for memory")
	})
}

func TestATricklingUploadIsClosed(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s, log := pipeServer(t, route.Spec{})
		client, ended := connectPipe(s)
		require.True(t, wait.SleepUnless(time.Hour, ended), "an idle connection stays")
		for piece := range slices.Chunk(framed(&kmsg.HeartbeatRequest{Group: strings.Repeat("g", 30_000)}), 100) {
			if _, err := client.Write(piece); err != nil {
				break
			}
			wait.SleepUnless(time.Second, ended)
		}
		<-ended
		require.Contains(t, log.String(), "stalled within a frame for 1m0s")
	})
}

// KF9
func TestDecodingWaitsOnlyForWhatItNeeds(t *testing.T) {
	wide := &kmsg.DescribeGroupsRequest{Groups: make([]string, 40_000)}
	for name, c := range map[string]struct {
		req            kmsg.Request
		heldFor, waits time.Duration
		err            error
	}{
		"few items":  {&kmsg.SyncGroupRequest{GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberAssignment: make([]byte, 80_000)}}}, time.Hour, 0, nil},
		"many items": {wide, time.Second, time.Second, nil},
		"no memory":  {wide, time.Hour, membudget.MaxWait, io.EOF},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				s, _ := pipeServer(t, route.Spec{})
				polls := s.Memory.For("other").Reserve(membudget.Requests)
				polls.Set(10 << 20)
				time.AfterFunc(c.heldFor, polls.Release)
				client, _ := connectPipe(s)
				began := time.Now()
				_, err := client.Write(framed(c.req))
				require.NoError(t, err)
				_, err = client.Read(make([]byte, 100))
				require.ErrorIs(t, err, c.err)
				require.WithinRange(t, time.Now(), began.Add(c.waits), began.Add(c.waits+lingerTimeout))
				require.Zero(t, s.Memory.Usage(membudget.Windows).Reserved)
				time.Sleep(2 * c.heldFor)
			})
		})
	}
}
