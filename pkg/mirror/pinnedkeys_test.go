package mirror

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func (s *site) jobsOfKey(key string) (offsets []uint64) {
	for j, err := range s.queue().JobsOfKey(s.t.Context(), key, client.JobFilter{}) {
		require.NoError(s.t, err)
		offsets = append(offsets, j.GetOffset())
	}
	return offsets
}

func TestFilledPinsEndWithTheirKey(t *testing.T) {
	ctx, a, b := twoSites(t)
	a.keepUnfinished(time.Second)
	a.setKeys("in", client.KeysHistory)
	for _, key := range []string{"ann", "bob", "cy", "di"} {
		must(a.Topic("in").Schedule(ctx, client.After(time.Hour), &logv1.Record{Key: []byte(key)}))
	}
	a.awaitLowest(4)
	a.put("in", "-bob")
	a.compact("in")
	require.Empty(t, mirrorOnce(a, b).Problems)
	require.Equal(t, []uint64{0}, b.jobsOfKey("ann"))

	a.put("in", "-ann")
	require.True(t, new(must(newMirror(a, b).Promote(ctx, "", false))).IsComplete())
	b.put("in", "-di")
	b.compact("in")
	for key, want := range map[string][]uint64{"ann": nil, "bob": nil, "cy": {2}, "di": nil} {
		require.Equal(t, want, b.jobsOfKey(key), key)
	}
	must(b.queue().RunNow(ctx, 0, 1, 2, 3))
	require.Len(t, b.receive(9), 1)
}
