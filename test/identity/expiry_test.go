package identity_test

import (
	"context"
	"crypto/rand"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/identity/provider"
)

func numbered(n uint64) *logv1.Record { return &logv1.Record{Value: strconv.AppendUint(nil, n, 10)} }

// inOrder counts records, and fails unless the record at each offset has that number.
type inOrder struct{ atomic.Uint64 }

func (o *inOrder) add(r *logv1.Record) error {
	if want := strconv.FormatUint(o.Add(1)-1, 10); string(r.GetValue()) != want {
		return status.Errorf(codes.DataLoss, "got the record %s, want %s", r.GetValue(), want)
	}
	return nil
}

// withoutBatchStream makes a Producer send single records, as it does behind a reverse proxy that holds headers back.
func withoutBatchStream(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return open(ctx, desc, conn, strings.Replace(method, "/log.v1.Topics/ProduceBatchStream", "/grpc.None/None", 1), opts...)
}

func TestTheGoClientOutlastsItsTokens(t *testing.T) {
	t.Parallel()
	for name, option := range map[string]grpc.DialOption{"batches": grpc.EmptyDialOption{}, "single records": grpc.WithStreamInterceptor(withoutBatchStream)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := startGateway(t)
			file := provider.File(t, "")
			g.replaceToken(file)
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			orders := g.dial(client.WithTokenFile(file), option).Topic("orders")
			producer, err := orders.Producer(ctx, 200)
			require.NoError(t, err)

			var consumed, followed inOrder
			var isDone atomic.Bool
			readers, readCtx := errgroup.WithContext(ctx)
			readers.Go(func() error { return orders.Consume(readCtx, 0, consumed.add) })
			readers.Go(func() error { return orders.Follow(readCtx, 0, followed.add) })
			produced := make(chan error, 1)
			go func() {
				for n := uint64(0); !isDone.Load() && producer.Send(ctx, numbered(n)) == nil; {
					n++
				}
				produced <- producer.Close(ctx)
			}()
			awaitRead := func(count uint64) {
				for min(consumed.Load(), followed.Load()) < count {
					if readCtx.Err() != nil || len(produced) > 0 {
						isDone.Store(true)
						require.NoError(t, <-produced)
						require.NoError(t, readers.Wait())
					}
					time.Sleep(time.Millisecond)
				}
			}
			for range 8 {
				awaitRead(producer.Progress().Sent + 300) // all streams have the newest token
				g.replaceToken(file)
			}
			isDone.Store(true)
			require.NoError(t, <-produced)
			progress := producer.Progress()
			require.Equal(t, progress.Sent, progress.Acked)
			require.Equal(t, progress.Sent, progress.Last+1, "the log has each record once")
			awaitRead(progress.Sent)
			require.GreaterOrEqual(t, g.expiredStreams(), 3*7.0)
			require.Greater(t, testutil.Sum(t, g.metrics, "logproxy_token_expiry_timestamp_seconds", "principal", "shop"), float64(time.Now().Unix()))

			// Without a new token, all streams end with the cause.
			last, err := orders.Producer(ctx, 0)
			require.NoError(t, err)
			require.NoError(t, last.Send(ctx, numbered(progress.Sent)))
			awaitRead(progress.Sent + 1)
			g.replaceToken(provider.File(t, ""))
			require.NoError(t, last.Send(ctx, numbered(0)))
			require.ErrorContains(t, last.Close(ctx), "has expired at")
			require.ErrorContains(t, readers.Wait(), "has expired at")
		})
	}
}

func TestAnExpiredStreamRespondsToAllThatItHasTaken(t *testing.T) {
	t.Parallel()
	g := startGateway(t)
	file := provider.File(t, "")
	g.replaceToken(file)
	ctx := testutil.Context(t, timeout)
	orders := g.dial(client.WithTokenFile(file)).Topic("orders")
	stream, err := orders.ProduceStream(ctx)
	require.NoError(t, err)
	tail, err := testutil.Open(ctx, testutil.OneShot(), "http://"+g.Addr()+"/v1/topics/orders/records",
		"Accept", "text/event-stream", "Authorization", "Bearer "+strings.TrimSpace(testutil.ReadFile(t, file)))
	require.NoError(t, err)
	defer tail.Body.Close()

	go func() {
		for stream.Send(numbered(0)) == nil { //nolint:revive // until the stream ends
		}
	}()
	acked := uint64(0)
	for ; ; acked++ {
		if acked == 1000 {
			g.replaceToken(file)
		}
		if _, err = stream.Recv(); err != nil {
			break
		}
	}
	require.Equal(t, apierr.ReasonDraining, apierr.ReasonOf(err), "%v", err)
	next, err := orders.Produce(ctx, numbered(0))
	require.NoError(t, err)
	require.Equal(t, acked, next)
	events, err := io.ReadAll(tail.Body)
	require.NoError(t, err)
	require.Contains(t, string(events[max(0, len(events)-300):]), "has expired")
}

func TestAScanOutlastsItsTokens(t *testing.T) {
	t.Parallel()
	g := startGateway(t)
	file := provider.File(t, "")
	g.replaceToken(file)
	ctx := testutil.Context(t, timeout)
	// With gRPC's growing windows, the whole topic could arrive before the token expires.
	c := g.dial(client.WithTokenFile(file), grpc.WithStaticStreamWindowSize(64<<10))
	const count = 3000
	for _, name := range []string{"orders", "wide"} {
		producer, err := c.Topic(name).Producer(ctx, 0)
		require.NoError(t, err)
		for n := range uint64(count) {
			r := numbered(n)
			r.Key = []byte(rand.Text())
			r.Headers = []*logv1.Header{{Key: "padding", Value: make([]byte, 2000)}}
			_, _ = rand.Read(r.Headers[0].Value) // it never fails
			require.NoError(t, producer.Send(ctx, r))
		}
		require.NoError(t, producer.Close(ctx))

		before := g.expiredStreams()
		seen := map[string]int{}
		require.NoError(t, c.Topic(name).Scan(ctx, client.Range{}, func(r *logv1.Record) error {
			if len(seen)%500 == 0 {
				g.replaceToken(file)
			}
			seen[string(r.GetValue())]++
			require.Equal(t, 1, seen[string(r.GetValue())])
			return nil
		}), name)
		require.Len(t, seen, count)
		require.Greater(t, g.expiredStreams(), before)
	}
}

func TestATokenFileMayBeRewritten(t *testing.T) {
	t.Parallel()
	g := startGateway(t)
	file := provider.File(t, "")
	orders := g.dial(client.WithTokenFile(file)).Topic("orders")
	call := func() error {
		_, err := orders.Offsets(t.Context())
		return err
	}
	require.ErrorContains(t, call(), "is empty")
	token := g.person("ann", nil)
	testutil.ReplaceFile(t, file, `{"access_token":"`+token+`"}`)
	require.ErrorContains(t, call(), "has JSON")
	testutil.ReplaceFile(t, file, "\ufeff\""+token+"\"\r\n")
	require.NoError(t, call())
	require.NoError(t, os.Truncate(file, 0))
	require.NoError(t, call())
	require.NoError(t, os.Remove(file))
	require.NoError(t, call())
	testutil.ReplaceFile(t, file, "wrong")
	require.Equal(t, codes.Unauthenticated, status.Code(call()))
}

// kafkaConn sends single requests, and retries nothing.
type kafkaConn struct {
	net.Conn
	t *testing.T
}

func (g *gateway) dialKafka() kafkaConn {
	conn, err := net.Dial("tcp", g.KafkaAddrs()[0])
	require.NoError(g.t, err)
	require.NoError(g.t, conn.SetDeadline(time.Now().Add(timeout)))
	g.t.Cleanup(func() { _ = conn.Close() })
	return kafkaConn{conn, g.t}
}

func (c kafkaConn) send(req kmsg.Request) {
	_, err := c.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 0))
	require.NoError(c.t, err)
}

// receive reads a response that has no tagged fields.
func (c kafkaConn) receive(resp kmsg.Response) error {
	size := make([]byte, 4)
	if _, err := io.ReadFull(c, size); err != nil {
		return err
	}
	frame := make([]byte, (&kbin.Reader{Src: size}).Int32())
	_, err := io.ReadFull(c, frame)
	require.NoError(c.t, err)
	return resp.ReadFrom(frame[4:])
}

func (c kafkaConn) metadata() error {
	c.send(&kmsg.MetadataRequest{Version: 1})
	return c.receive(&kmsg.MetadataResponse{Version: 1})
}

func (c kafkaConn) logIn(mechanism, token string) *kmsg.SASLAuthenticateResponse {
	c.send(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism})
	require.NoError(c.t, c.receive(&kmsg.SASLHandshakeResponse{Version: 1}))
	messages := map[string]string{"PLAIN": "\x00any\x00" + token, "OAUTHBEARER": "n,,\x01auth=Bearer " + token + "\x01\x01"}
	c.send(&kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte(messages[mechanism])})
	resp := &kmsg.SASLAuthenticateResponse{Version: 1}
	require.NoError(c.t, c.receive(resp))
	return resp
}

func TestAKafkaConnectionRenewsItsToken(t *testing.T) {
	t.Parallel()
	for _, mechanism := range []string{"PLAIN", "OAUTHBEARER"} {
		t.Run(mechanism, func(t *testing.T) {
			t.Parallel()
			g := startGateway(t)
			file := provider.File(t, "")
			g.replaceToken(file)
			renewing, lapsing, changing := g.dialKafka(), g.dialKafka(), g.dialKafka()
			for _, conn := range []kafkaConn{renewing, lapsing, changing} {
				lifetime := conn.logIn(mechanism, testutil.ReadFile(t, file)).SessionLifetimeMillis
				require.InDelta(t, time.Hour.Milliseconds(), lifetime, float64(timeout.Milliseconds()))
			}
			memory := testutil.Sum(t, g.metrics, "logproxy_memory_reserved_bytes")
			for range 100 {
				require.Zero(t, renewing.logIn(mechanism, testutil.ReadFile(t, file)).ErrorCode)
			}
			require.Less(t, testutil.Sum(t, g.metrics, "logproxy_memory_reserved_bytes"), memory+1<<20)

			calls := testutil.Sum(t, g.metrics, "grpc_client_started_total", "grpc_service", "node.v1.Kafka")
			lapsing.send(&kmsg.FetchRequest{Version: 6, ReplicaID: -1, MaxWaitMillis: 600_000, MinBytes: 1, MaxBytes: 1 << 20, Topics: []kmsg.FetchRequestTopic{
				{Topic: "orders", Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1 << 20}}},
			}})
			require.Eventually(t, func() bool {
				return testutil.Sum(t, g.metrics, "grpc_client_started_total", "grpc_service", "node.v1.Kafka") > calls
			}, timeout, time.Millisecond)
			g.replaceToken(file)
			requirePost(t, g.Addr(), "orders", g.person("ann", nil), 200, "offset")
			require.NoError(t, lapsing.receive(&kmsg.FetchResponse{Version: 6}), "a request in flight finishes")
			require.ErrorIs(t, lapsing.metadata(), io.EOF)

			require.Zero(t, renewing.logIn(mechanism, testutil.ReadFile(t, file)).ErrorCode)
			require.NoError(t, renewing.metadata())
			refused := changing.logIn(mechanism, g.person("ann", nil))
			require.Equal(t, kerr.SaslAuthenticationFailed.Code, refused.ErrorCode)
			require.Contains(t, *refused.ErrorMessage, `belongs to "shop"`)

			g.setTokens("")
			_, err := io.ReadAll(renewing)
			require.NoError(t, err, "the revocation of the new token closes the connection")
		})
	}
}
