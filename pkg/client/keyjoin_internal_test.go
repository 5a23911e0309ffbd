package client

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const echoTime = 100 * time.Microsecond

// echoKeys responds to a read with its terms and key, unless the key names a fault. A record's timestamp is the time at
// which its call arrived.
type echoKeys struct {
	logv1.KeysClient

	mu          sync.Mutex
	groups      []int // the number of keys in each GetMany
	refusesMany bool
}

var errDenied = status.Error(codes.PermissionDenied, "denied")

func echo(ctx context.Context, terms getTerms, key string) (*logv1.Record, error) {
	switch key {
	case "absent":
		return nil, nil
	case "refused":
		return nil, errDenied
	case "stuck":
		<-ctx.Done()
	}
	if ctx.Err() != nil {
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	return &logv1.Record{Value: fmt.Append(nil, terms, key), Timestamp: time.Now().UnixNano()}, nil
}

func (e *echoKeys) Get(ctx context.Context, req *logv1.GetKeyRequest, _ ...grpc.CallOption) (*logv1.GetKeyResponse, error) {
	defer wait.Sleep(ctx, echoTime) //nolint:errcheck // only a delay
	r, err := echo(ctx, getTerms{req.Topic, req.TopicId, req.Linearizable, req.WithTimes}, string(req.Key))
	if r == nil && err == nil {
		err = apierr.KeyNotFound{Topic: req.Topic}.GRPCStatus().Err()
	}
	return &logv1.GetKeyResponse{Record: r}, err
}

func (e *echoKeys) GetMany(ctx context.Context, req *logv1.GetManyKeysRequest, _ ...grpc.CallOption) (*logv1.GetManyKeysResponse, error) {
	defer wait.Sleep(ctx, echoTime) //nolint:errcheck // only a delay
	e.mu.Lock()
	e.groups = append(e.groups, len(req.Keys))
	refusesMany := e.refusesMany
	e.mu.Unlock()
	if refusesMany {
		return nil, apierr.KeysDisabled{Topic: req.Topic}
	}
	res := new(logv1.GetManyKeysResponse)
	for _, key := range req.Keys {
		r, err := echo(ctx, getTerms{req.Topic, req.TopicId, req.Linearizable, req.WithTimes}, string(key))
		if err != nil {
			return nil, err
		}
		res.Results = append(res.Results, &logv1.KeyResult{Record: r})
		switch string(key) {
		case "large":
			res.More = true
			return res, nil
		case "doubled":
			res.Results = append(res.Results, new(logv1.KeyResult))
		}
	}
	return res, nil
}

type joinRig struct {
	*testing.T
	server *echoKeys
	joiner *getJoiner
	topic  *Topic
}

func withJoiner(t *testing.T, test func(joinRig)) {
	testutil.Bubble(t, func(t *testing.T) {
		server := new(echoKeys)
		test(joinRig{t, server, newGetJoiner(server, nil), (&Client{keys: server}).Topic("t")})
		time.Sleep(time.Second) // a shared call may outlast its Gets
	})
}

// testGet has an outcome once its Wait returns.
type testGet struct {
	sync.WaitGroup
	key    Key
	began  time.Time
	took   time.Duration
	record *logv1.Record
	err    error
}

func (r joinRig) begin(ctx context.Context, k Key) *testGet {
	get := &testGet{key: k, began: time.Now()}
	get.Go(func() {
		found, err := r.joiner.find(ctx, k)
		get.record, get.err, get.took = found.GetRecord(), err, time.Since(get.began)
	})
	synctest.Wait()
	return get
}

func (r joinRig) get(key string) *testGet { return r.begin(r.Context(), r.topic.Key(key)) }

// crowd makes the next Gets with the terms of k wait for a call that ends after echoTime.
func (r joinRig) crowd(k Key) {
	for range fewGets + 1 {
		r.begin(r.Context(), k)
	}
}

func (r joinRig) requireEcho(get *testGet, within time.Duration) {
	r.Helper()
	get.Wait()
	require.NoError(r, get.err)
	k := get.key
	require.Equal(r, fmt.Sprint(getTerms{k.topic.name, k.topic.id, k.linearizable, k.topic.withTimes}, string(k.key)), string(get.record.Value))
	require.GreaterOrEqual(r, get.record.Timestamp, get.began.UnixNano(), "an earlier call may lack the caller's last write")
	require.LessOrEqual(r, get.took, within)
}

func (r joinRig) groups() []int {
	r.server.mu.Lock()
	defer r.server.mu.Unlock()
	return slices.Sorted(slices.Values(r.server.groups))
}

func TestGetsJoinOnlyThoseWithTheSameTerms(t *testing.T) {
	withJoiner(t, func(r joinRig) {
		var gets []*testGet
		for i := range fewGets + 1 + maxJoinedGets + 10 {
			key := strconv.Itoa(i)
			for _, k := range []Key{
				r.topic.Key(key), r.topic.Key(key).Linearizable(), r.topic.WithID(7).Key(key), r.topic.WithTimes().Key(key), r.topic.client.Topic("u").Key(key),
			} {
				gets = append(gets, r.begin(r.Context(), k))
			}
		}
		for _, get := range gets {
			r.requireEcho(get, 2*echoTime)
		}
		require.Equal(r, append(slices.Repeat([]int{10}, 5), slices.Repeat([]int{maxJoinedGets}, 5)...), r.groups())
	})
}

func TestAGetJoinsNoCallThatWasSentBeforeIt(t *testing.T) {
	withJoiner(t, func(r joinRig) {
		var gets []*testGet
		for range 100 {
			gets = append(gets, r.get("k"))
			time.Sleep(echoTime / 7)
		}
		for _, get := range gets {
			r.requireEcho(get, 2*echoTime)
		}
		require.Greater(r, len(r.groups()), 10)
	})
}

func TestSomeGetsNeverJoin(t *testing.T) {
	withJoiner(t, func(r joinRig) {
		hasty, cancel := context.WithTimeout(r.Context(), minJoinTime-1)
		defer cancel()
		first := r.topic.client.Topic("t:0").Key("k")
		r.crowd(r.topic.Key("k"))
		r.crowd(first)
		for _, get := range []*testGet{
			r.begin(hasty, r.topic.Key("k")),
			r.begin(metadata.AppendToOutgoingContext(r.Context(), "logd-session", "s"), r.topic.Key("k")),
			r.begin(r.Context(), first),
			r.get(""),
			r.get(strings.Repeat("k", maxJoinedKeyBytes+1)),
		} {
			r.requireEcho(get, echoTime)
		}
		require.Empty(r, r.groups())
	})
	require.NotNil(t, newGetJoiner(nil, []grpc.DialOption{WithToken("secret"), WithToken("")}))
	require.Nil(t, newGetJoiner(nil, []grpc.DialOption{WithToken("secret"), grpc.WithPerRPCCredentials(bearer("other"))}))
}

func TestOneKeyFailsNoOtherGet(t *testing.T) {
	for fault, delay := range map[string]time.Duration{"absent": 0, "refused": echoTime, "large": echoTime, "doubled": echoTime, "stuck": sharedCallTimeout} {
		withJoiner(t, func(r joinRig) {
			r.crowd(r.topic.Key("k"))
			before, faulty, after := r.get("a"), r.get(fault), r.get("b")
			r.requireEcho(before, 2*echoTime+delay)
			r.requireEcho(after, 2*echoTime+delay)
			require.Equal(r, []int{3}, r.groups())
			if fault != "stuck" {
				faulty.Wait()
				alone, err := faulty.key.findAlone(r.Context())
				require.Equal(r, status.Convert(err).String(), status.Convert(faulty.err).String())
				require.Equal(r, alone.GetRecord().GetValue(), faulty.record.GetValue())
			}
		})
	}
}

func TestAJoinedGetEndsWithItsOwnContext(t *testing.T) {
	withJoiner(t, func(r joinRig) {
		r.crowd(r.topic.Key("stuck"))
		ctx, cancel := context.WithCancel(r.Context())
		cancelled, other := r.begin(ctx, r.topic.Key("a")), r.get("b")
		cancel()
		cancelled.Wait()
		require.Equal(r, codes.Canceled, status.Code(cancelled.err))
		require.Zero(r, cancelled.took)
		r.requireEcho(other, maxJoinWait+echoTime)

		ctx, cancel = context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		late := r.begin(ctx, r.topic.Key("stuck"))
		late.Wait()
		require.Equal(r, codes.DeadlineExceeded, status.Code(late.err))
		require.Equal(r, time.Second, late.took)
	})
}

func TestATopicWithoutKeysGetsFewSharedCallsUntilItHasThem(t *testing.T) {
	withJoiner(t, func(r joinRig) {
		r.server.refusesMany = true
		round := func() {
			r.crowd(r.topic.Key("k"))
			r.requireEcho(r.get("k"), 3*echoTime)
			time.Sleep(minJoinPause)
		}
		for range 100 {
			round()
		}
		require.Len(r, r.groups(), 7, "the pauses double")
		r.server.refusesMany = false
		time.Sleep(maxJoinPause)
		for range 3 {
			round()
		}
		require.Len(r, r.groups(), 10)
	})
}

func TestIdleLanesAreForgotten(t *testing.T) {
	withJoiner(t, func(r joinRig) {
		r.get("stuck")
		for i := range 3 * minSweepLanes {
			r.requireEcho(r.begin(r.Context(), r.topic.WithID(uint64(i+1)).Key("k")), echoTime)
		}
		require.LessOrEqual(r, len(r.joiner.lanes), minSweepLanes+2)
		require.Contains(r, r.joiner.lanes, getTerms{topic: "t"})
	})
}
