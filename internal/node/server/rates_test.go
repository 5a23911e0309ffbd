package server_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/base/limits/throttle/throttletest"
	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
)

const mib = 1 << 20

// large is nearly a MiB, as much as a record may be.
var large = string(make([]byte, mib-8<<10))

// startWithRates starts a server with the given rate limits for each principal.
func startWithRates(t *testing.T, rates throttle.Rates) (*rig, *prometheus.Registry) {
	t.Helper()
	reg := prometheus.NewRegistry()
	return start(t, func(c *server.Config) { c.Rates, c.Registerer = rates, reg }), reg
}

func throttled(t *testing.T, reg *prometheus.Registry, limit, outcome string) float64 {
	t.Helper()
	return testutil.Sum(t, reg, "logd_throttled_total", "limit", limit, "outcome", outcome)
}

func TestRequestRate(t *testing.T) {
	r, reg := startWithRates(t, throttle.Rates{Requests: 20})
	app := r.client()
	accepted := 0
	var refusal error
	for range 1000 {
		_, refusal = app.Produce(ctxOf(t), &logv1.ProduceRequest{Record: &logv1.Record{}})
		if refusal != nil {
			break
		}
		accepted++
	}
	throttletest.RequireOverloaded(t, refusal)
	require.ErrorContains(t, refusal, "request_rate")
	require.GreaterOrEqual(t, accepted, 20)
	require.Equal(t, accepted, r.count(), "the refused record is not submitted")
	require.Positive(t, throttled(t, reg, "request_rate", "refused"))

	// The rate does not apply to other clients, operators, or a proxy's own calls.
	_, err := logv1.NewLogClient(r.dial(tlsconf.RoleClient, "other")).Produce(ctxOf(t), &logv1.ProduceRequest{Record: &logv1.Record{}})
	require.NoError(t, err)
	admin := nodev1.NewNodeClient(r.dial(tlsconf.RoleAdmin, "ops"))
	proxyItself := nodev1.NewNodeClient(r.dial(tlsconf.RoleProxy, "p1"))
	for range 50 {
		_, err = admin.Stats(ctxOf(t), &nodev1.StatsRequest{})
		require.NoError(t, err)
		_, err = proxyItself.Stats(ctxOf(t), &nodev1.StatsRequest{})
		require.NoError(t, err)
	}
	// It applies to the principal also through a proxy.
	proxied := r.proxyFor("p1", "app")
	r.put("x")
	testutil.Eventually(t, 20*time.Second, func() error {
		_, err := proxied.FetchTopic(ctxOf(t), &nodev1.FetchRequest{Topic: "default", WithHoles: true})
		if err == nil {
			return errors.New("not refused")
		}
		throttletest.RequireOverloaded(t, err)
		return nil
	})
}

// A call above the rate is refused before anything is submitted. It succeeds after the retry delay that it
// was given.
func TestProduceRateOfCalls(t *testing.T) {
	r, _ := startWithRates(t, throttle.Rates{Produce: 4 * mib})
	app := r.client()
	accepted := 0
	for {
		_, err := app.Produce(ctxOf(t), &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte(large)}})
		if err != nil {
			require.ErrorContains(t, err, "produce_rate")
			require.Equal(t, accepted, r.count())
			timer := time.NewTimer(throttletest.RequireOverloaded(t, err))
			<-timer.C
			break
		}
		accepted++
	}
	require.GreaterOrEqual(t, accepted, 4)
	_, err := app.Produce(ctxOf(t), &logv1.ProduceRequest{Record: &logv1.Record{Value: []byte(large)}})
	require.NoError(t, err)
}

// A stream above the rate waits, and all its batches are submitted in order. Another principal on the same
// proxy's connection is not affected.
func TestProduceRateOfStreams(t *testing.T) {
	t.Parallel()
	const batches = 6
	r, reg := startWithRates(t, throttle.Rates{Produce: mib}) // a rate that even the slowest machine exceeds
	begun := time.Now()
	stream := r.append()
	sent := make(chan error, 1)
	go func() {
		for i := range batches {
			if err := stream.Send(batch(uint64(i), large)); err != nil {
				sent <- err
				return
			}
		}
		sent <- stream.CloseSend()
	}()
	testutil.Eventually(t, 20*time.Second, func() error {
		if throttled(t, reg, "produce_rate", "waited") == 0 {
			return errors.New("the stream is not throttled yet")
		}
		return nil
	})
	before := r.count()
	bob, err := r.proxyFor("p1", "bob").Append(ctxOf(t))
	require.NoError(t, err)
	for i := range 3 {
		require.NoError(t, bob.Send(batch(uint64(i), "b")))
		_, err := bob.Recv()
		require.NoError(t, err)
	}
	require.Less(t, before, batches)
	for i := range batches {
		ack, err := stream.Recv()
		require.NoError(t, err)
		require.EqualValues(t, i, ack.GetFirstSequence())
	}
	_, err = stream.Recv()
	require.ErrorIs(t, err, io.EOF)
	require.NoError(t, <-sent)
	require.GreaterOrEqual(t, time.Since(begun), time.Second, "the burst covers 4 of nearly 6 MiB, and the rest passes at 1 MiB/s")
	require.Zero(t, throttled(t, reg, "produce_rate", "refused"))

	direct, err := r.client().ProduceStream(ctxOf(t))
	require.NoError(t, err)
	for range 5 {
		require.NoError(t, direct.Send(&logv1.ProduceRequest{Record: &logv1.Record{Value: []byte(large)}}))
	}
	for range 5 {
		_, err := direct.Recv()
		require.NoError(t, err)
	}
}

// A batch is refused if it would wait so long that a proxy takes its leader for dead. The batches after it
// are refused too, so there is no gap, and the same sequence is accepted later.
func TestProduceRateLeavesNoGap(t *testing.T) {
	r, reg := startWithRates(t, throttle.Rates{Produce: 1024})
	stream := r.append()
	require.NoError(t, stream.Send(batch(0, large, large, large))) // its part is too large, but counts against the rate
	_, err := stream.Recv()
	require.NoError(t, err)
	_ = stream.Send(batch(3, large, large, large)) // would have to wait half an hour at this rate
	_ = stream.Send(batch(6, "small"))
	_, err = stream.Recv()
	throttletest.RequireOverloaded(t, err)
	require.Equal(t, 1, r.count(), "neither the refused batch nor the small batch after it is submitted")
	require.EqualValues(t, 1, throttled(t, reg, "produce_rate", "refused"))
	r.srv.SetRates(throttle.Rates{Produce: 2048}) // changing the rate grants a fresh burst
	stream = r.append()
	for _, b := range []*nodev1.AppendRequest{batch(3, large, large, large), batch(6, "small")} {
		require.NoError(t, stream.Send(b))
		ack, err := stream.Recv()
		require.NoError(t, err)
		require.Equal(t, b.GetFirstSequence(), ack.GetFirstSequence())
	}
}

// A stream above its rate keeps sending heartbeats, and misses no record. Meanwhile the principal's unary reads still
// get a part of the rate, and other principals go on reading.
func TestConsumeRate(t *testing.T) {
	t.Parallel()
	const records = 7
	r, reg := startWithRates(t, throttle.Rates{Consume: 1})
	for range records {
		r.put(large)
	}
	proxied := r.proxy() // for alice
	fetch, err := proxied.FetchTopicStream(ctxOf(t), &nodev1.FetchRequest{Topic: "default", HeartbeatMs: 50, MaxBytes: 1, WithHoles: true})
	require.NoError(t, err)
	next, beats := uint64(0), 0
	for next < records {
		resp, err := fetch.Recv()
		require.NoError(t, err)
		if len(resp.GetBatches()) == 0 {
			beats++
			if beats == 3 {
				for range 3 { // unary reads have a burst of 2 MiB
					_, err = proxied.FetchTopic(ctxOf(t), &nodev1.FetchRequest{Topic: "default", MaxBytes: 1, WithHoles: true})
					require.NoError(t, err)
				}
				_, err = proxied.FetchTopic(ctxOf(t), &nodev1.FetchRequest{Topic: "default", WithHoles: true})
				throttletest.RequireOverloaded(t, err)
				require.ErrorContains(t, err, "consume_rate")
				_, err = r.proxyFor("p1", "bob").FetchTopic(ctxOf(t), &nodev1.FetchRequest{Topic: "default", MaxBytes: 3 * mib, WithHoles: true})
				require.NoError(t, err)
				r.srv.SetRates(throttle.Rates{Consume: 2 * mib})
			}
		}
		for _, b := range resp.GetBatches() {
			require.Equal(t, next, b.GetFirstOffset())
			next += uint64(b.GetCount())
		}
	}
	require.Greater(t, beats, 2, "the stream sends heartbeats until the rate is raised")
	require.Positive(t, throttled(t, reg, "consume_rate", "waited"))

	begun := time.Now()
	tail, err := r.client().ConsumeStream(ctxOf(t), &logv1.ConsumeRequest{})
	require.NoError(t, err)
	for i := range uint64(records) {
		resp, err := tail.Recv()
		require.NoError(t, err)
		require.Equal(t, i, resp.GetRecord().GetOffset())
	}
	require.GreaterOrEqual(t, time.Since(begun), 500*time.Millisecond)
}

// A drain ends the calls that a rate limit is delaying.
func TestDrainEndsThrottledCalls(t *testing.T) {
	r, reg := startWithRates(t, throttle.Rates{Produce: 1024, Consume: 1024})
	for range 6 {
		r.put(large)
	}
	tail, err := r.client().ConsumeStream(ctxOf(t), &logv1.ConsumeRequest{})
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() {
		for {
			if _, err := tail.Recv(); err != nil {
				ended <- err
				return
			}
		}
	}()
	produce, err := r.client().ProduceStream(ctxOf(t))
	require.NoError(t, err)
	for range 5 {
		require.NoError(t, produce.Send(&logv1.ProduceRequest{Record: &logv1.Record{Value: []byte(large)}}))
	}
	testutil.Eventually(t, 20*time.Second, func() error {
		if throttled(t, reg, "produce_rate", "waited") == 0 || throttled(t, reg, "consume_rate", "waited") == 0 {
			return errors.New("the streams are not both throttled yet")
		}
		return nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	require.NoError(t, r.srv.Drain(ctx))
	require.Equal(t, apierr.ReasonDraining, apierr.ReasonOf(<-ended))
	for {
		if _, err = produce.Recv(); err != nil {
			break
		}
	}
	require.Equal(t, apierr.ReasonDraining, apierr.ReasonOf(err))
}

func TestEveryKindOfProducerWaitsForPacking(t *testing.T) {
	r := start(t)
	_, err := r.client().Produce(ctxOf(t), &logv1.ProduceRequest{Record: &logv1.Record{}})
	require.NoError(t, err)
	require.EqualValues(t, 1, r.throttles.Swap(0))

	proxied := r.append()
	require.NoError(t, proxied.Send(batch(0, large)))
	_, err = proxied.Recv()
	require.NoError(t, err)
	require.EqualValues(t, 1, r.throttles.Swap(0))

	direct, err := r.client().ProduceStream(ctxOf(t))
	require.NoError(t, err)
	for range 60 {
		require.NoError(t, direct.Send(&logv1.ProduceRequest{Record: &logv1.Record{Value: make([]byte, 10<<10)}}))
		_, err = direct.Recv()
		require.NoError(t, err)
	}
	require.EqualValues(t, 6, r.throttles.Load(), "the first message waits, and ever more wait together")
}
