package server_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/limits/throttle"
	"github.com/logd-io/logd/internal/node/server"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil/faultfs"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

type gatherStream = grpc.ServerStreamingClient[nodev1.GatherKeysResponse]

func (r keyRig) readOf(req proto.Message) *nodev1.GatheredRead {
	kind := nodev1.KeyRead_KEY_READ_GET
	if _, isHistory := req.(*logv1.ReadKeyRequest); isHistory {
		kind = nodev1.KeyRead_KEY_READ_HISTORY
	}
	return &nodev1.GatheredRead{Fetch: &nodev1.FetchKeyRequest{Request: call(proto.Marshal(req)).ok(r.t), Read: kind}}
}

func (r keyRig) getOf(key string) *nodev1.GatheredRead {
	return r.readOf(&logv1.GetKeyRequest{Topic: "orders", Key: []byte(key)})
}

func (r keyRig) gather(reads ...*nodev1.GatheredRead) gatherStream {
	return call(r.proxy().GatherKeys(r.ctx, &nodev1.GatherKeysRequest{Reads: reads})).ok(r.t)
}

// results returns the next n results by their indexes.
func (r keyRig) results(s gatherStream, n int) map[int]*nodev1.GatheredResult {
	all := make(map[int]*nodev1.GatheredResult)
	for len(all) < n {
		for _, result := range call(s.Recv()).ok(r.t).Results {
			require.NotContains(r.t, all, int(result.Index))
			all[int(result.Index)] = result
		}
	}
	return all
}

func (r keyRig) statusOf(result *nodev1.GatheredResult) *status.Status {
	st := status.New(codes.OK, "").Proto()
	require.NoError(r.t, proto.Unmarshal(result.Error, st))
	return status.FromProto(st)
}

func TestAGatheredReadEndsAsASingleOne(t *testing.T) {
	r := startKeyRig(t)
	r.create().ok(t)
	r.write(toKey("a", 2, nil), toKey("b", 1, nil)).ok(t)
	r.fill("secret", "x")
	secret := call(r.real.Topics().Find("secret")).ok(t).ID
	key := []byte("a")
	ahead := r.getOf("a")
	ahead.Fetch.MinPosition = 99
	reads := []*nodev1.GatheredRead{
		r.getOf("a"), r.getOf("b"), r.getOf("absent"),
		r.readOf(&logv1.ReadKeyRequest{Topic: "orders", Key: key}),
		r.readOf(&logv1.GetKeyRequest{Topic: "orders", Key: key, Linearizable: true}),

		ahead, r.getOf(""), {}, {Fetch: &nodev1.FetchKeyRequest{Request: []byte{0xff}}},
		r.readOf(&logv1.GetKeyRequest{Topic: "secret", Key: key}),
		r.readOf(&logv1.GetKeyRequest{Topic: "orders", TopicId: secret, Key: key}),
		r.readOf(&logv1.GetKeyRequest{Topic: "orders2", Key: key}),
	}
	s, node := r.gather(reads...), r.proxy()
	for i, result := range r.results(s, len(reads)) {
		want, err := node.FetchKey(r.ctx, reads[i].Fetch)
		require.Equal(t, i >= 5, err != nil, i)
		require.True(t, proto.Equal(want, result.Fetched), i)
		require.Equal(t, status.Convert(err).String(), strings.ReplaceAll(r.statusOf(result).String(), "GatherKeys", "FetchKey"), i)
		require.Equal(t, apierr.ReasonOf(err), apierr.ReasonOf(r.statusOf(result).Err()), i)
	}
	require.ErrorIs(t, call(s.Recv()).err, io.EOF)
}

func TestGatheredReadsKeepTheirSizeLimits(t *testing.T) {
	r := keyRigOf(startTopics(t, onlyOrders, func(c *server.Config) { c.MemoryBytes = 32 * mib }))
	r.create().ok(t)
	r.write(&logv1.KeyRecords{Topic: "orders", Key: []byte("a"), Records: []*logv1.Record{{Value: []byte(large)}}}).ok(t)
	small := r.getOf("a")
	small.MaxBytes = 16 << 10
	// Together they exceed both a message and the node's memory for responses.
	reads := append([]*nodev1.GatheredRead{small}, slices.Repeat([]*nodev1.GatheredRead{r.getOf("a")}, 16)...)

	ctx, abandon := context.WithCancel(r.ctx)
	r.results(call(r.proxy().GatherKeys(ctx, &nodev1.GatherKeysRequest{Reads: reads})).ok(t), 2)
	abandon()
	for i, result := range r.results(r.gather(reads...), len(reads)) {
		require.Equal(t, i == 0, result.TooLarge)
		require.Equal(t, i > 0, len(result.Fetched.GetResponse()) > len(large))
	}
	for _, count := range []int{0, 65} {
		require.ErrorContains(t, call(r.gather(slices.Repeat(reads[:1], count)...).Recv()).err, "give 1 to 64")
	}
}

func TestEachGatheredReadCountsAsARequest(t *testing.T) {
	r := keyRigOf(startTopics(t, onlyOrders, func(c *server.Config) { c.Rates = throttle.Rates{Requests: 2} }))
	r.create().ok(t)
	results := r.results(r.gather(slices.Repeat([]*nodev1.GatheredRead{r.getOf("a")}, 64)...), 64)
	require.NotNil(t, results[0].Fetched)
	require.NotNil(t, results[1].Fetched)
	var refusals error
	for _, result := range results {
		refusals = errors.Join(refusals, r.statusOf(result).Err())
	}
	require.ErrorContains(t, refusals, "request_rate")
}

func TestASlowGatheredReadHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	var isSlow faultfs.Switch
	hang := faultfs.NewHang()
	defer hang.Release(nil)
	r := keyRigOf(startReplicaRig(t, onlyOrders, func(c *replica.Config) {
		c.FlushAge = time.Millisecond
		c.FS = faultfs.Wrap(c.FS, faultfs.When(faultfs.All(isSlow.On, faultfs.Is(faultfs.Read), faultfs.Name("*.pack")), hang.Act))
	}))
	r.create().ok(t)
	r.write(toKey("packed", 1, nil)).ok(t)
	require.Eventually(t, func() bool { return r.real.Topics().View().Packed == 1 }, time.Minute, 10*time.Millisecond)
	isSlow.Set(true)
	r.ctx = ctxOf(t)

	s := r.gather(r.getOf("before"), r.getOf("packed"), r.getOf("packed"), r.getOf("after"))
	quick := r.results(s, 2)
	require.Len(t, quick, 2)
	require.NotNil(t, quick[0].GetFetched())
	require.NotNil(t, quick[3].GetFetched())
	hang.Release(nil)
	for _, result := range r.results(s, 2) {
		require.NotEmpty(t, result.Fetched.GetResponse())
	}
}
