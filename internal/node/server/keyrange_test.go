package server_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

func (r keyRig) getMany(keys ...string) callResult[*logv1.GetManyKeysResponse] {
	req := &logv1.GetManyKeysRequest{Topic: "orders"}
	for _, key := range keys {
		req.Keys = append(req.Keys, []byte(key))
	}
	return call(r.keys.GetMany(r.ctx, req))
}

func (r keyRig) newestFirst(key string) (offsets []uint64, pages int) {
	req := &logv1.ReadKeyRangeRequest{Topic: "orders", Key: []byte(key), NewestFirst: true}
	for more := true; more; pages++ {
		page := call(r.keys.ReadRange(r.ctx, req)).ok(r.t)
		for _, rec := range page.Records {
			offsets = append(offsets, rec.Offset)
		}
		more, req.Until = page.More, &page.Next
	}
	return offsets, pages
}

func TestAStrictReadOfAKeyFailsLikeAStream(t *testing.T) {
	r := startKeyRig(t)
	read := func(from, until uint64) callResult[*logv1.ReadKeyResponse] {
		return call(r.keys.ReadRange(r.ctx, &logv1.ReadKeyRangeRequest{Topic: "orders", Key: []byte("a"), Offset: from, Until: &until, WithDeleted: true, Strict: true}))
	}
	require.Equal(t, apierr.KeysDisabled{Topic: "orders", IsMissing: true}, r.write(toKey("a", 5, nil)).refusal(t))
	call(r.root.CreateTopic(r.ctx, &logv1.CreateTopicRequest{Topic: "orders"})).ok(t)
	r.write(toKey("a", 5, nil)).ok(t)
	require.Equal(t, apierr.KeysDisabled{Topic: "orders"}, read(0, 5).refusal(t))
	call(r.root.SetTopic(r.ctx, &logv1.SetTopicRequest{Topic: "orders", Keys: new(logv1.KeyMode_KEY_MODE_HISTORY)})).ok(t)
	call(r.root.TrimTopic(r.ctx, &logv1.TrimTopicRequest{Topic: "orders", Before: 2})).ok(t)
	require.Equal(t, apierr.OutOfRange{Offset: 1, Lowest: 2, Next: 5}, read(1, 5).refusal(t))
	require.Equal(t, apierr.OutOfRange{Offset: 6, Lowest: 2, Next: 5}, read(2, 6).refusal(t))

	r.updateView(func(v *replica.View) { v.Ready = false })
	require.Len(t, read(2, 5).ok(t).Records, 3)
	require.IsType(t, apierr.Behind{}, r.getMany("a").refusal(t))
	require.ErrorContains(t, r.getMany(make([]string, 1001)...).err, "1001 keys")
}
