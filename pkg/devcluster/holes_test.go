package devcluster_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestNodesAndProxiesReadHolesAlike(t *testing.T) {
	t.Parallel()
	c := start(t, devcluster.Options{Nodes: 1})
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	proxy := clustertest.Dial(t, c)
	topic, direct := proxy.Topic("k"), logv1.NewTopicsClient(dialNode(t, c, c.Nodes()[0], tlsconf.RoleAdmin))
	ok := func(_ any, err error) { t.Helper(); require.NoError(t, err) }
	refusal := func(_ any, err error) error { info, _ := apierr.From(err); return info.Err() }
	ok(topic.Ensure(ctx, client.TopicSettings{Keys: new(client.KeysHistory), TombstoneAge: new(time.Second)}))
	for _, key := range []string{"a", "a", "b", "a"} {
		ok(topic.Key(key).Append(ctx, "", &logv1.Record{}))
	}
	ok(direct.RewindCursor(ctx, &logv1.RewindCursorRequest{Topic: "k", Cursor: "old", Offset: 1}))
	ok(topic.Key("a").Delete(ctx, ""))

	ok(direct.Erase(ctx, &logv1.EraseRequest{Topic: "k"}))
	require.Eventually(t, func() bool {
		_, err := direct.Consume(ctx, &logv1.TopicConsumeRequest{Topic: "k", Offset: 4})
		return apierr.ReasonOf(err) == apierr.ReasonCompacted
	}, timeout, 20*time.Millisecond)

	for name, topics := range map[string]logv1.TopicsClient{"node": direct, "proxy": logv1.NewTopicsClient(proxy.Conn())} {
		// stream returns the offset, hole_end, clean_offset and skipped of n responses. It commits each.
		stream := func(req *logv1.TopicConsumeRequest, n int) (got string, _ error) {
			s, err := topics.ConsumeStream(ctx, req)
			for ; n > 0 && err == nil; n-- {
				var r *logv1.ConsumeResponse
				r, err = s.Recv()
				if len(r.GetRecords()) == 1 {
					r.Record = r.Records[0]
					r.Done = strings.Join(r.DoneTokens, "")
				}
				if r.GetDone() != "" {
					ok(topics.Commit(ctx, &logv1.CommitRequest{Topic: "k", Cursor: req.Cursor, Done: r.Done}))
				}
				got += fmt.Sprint([]uint64{r.GetRecord().GetOffset(), r.GetHoleEnd(), r.GetCleanOffset(), r.GetSkipped()})
			}
			return got, err
		}
		for want, req := range map[string]*logv1.TopicConsumeRequest{
			"[2 0 5 0]":                   {Topic: "k", Offset: 1},
			"[2 0 0 0]":                   {Topic: "k", Cursor: name},
			"[0 2 5 0][2 0 0 0][0 5 0 0]": {Topic: "k", WithHoles: true},
			"[0 2 0 0][2 0 0 0][0 5 0 0]": {Topic: "k", WithHoles: true, Cursor: name + "2"},
		} {
			got, err := stream(req, len(want)/len("[0 0 0 0]"))
			require.NoError(t, err, name)
			require.Equal(t, want, got, name)

			req.WithBatches = true
			if req.Cursor != "" {
				req.Cursor += "-batches"
			}
			got, err = stream(req, len(want)/len("[0 0 0 0]"))
			require.NoError(t, err, name)
			require.Equal(t, want, got, name)
		}
		require.Equal(t, apierr.Compacted{Topic: "k", Offset: 3, Next: 5}, refusal(topics.Consume(ctx, &logv1.TopicConsumeRequest{Topic: "k", Offset: 3})), name)
		one, err := topics.Consume(ctx, &logv1.TopicConsumeRequest{Topic: "k", Offset: 2})
		require.NoError(t, err)
		require.EqualValues(t, 5, one.GetCleanOffset(), name)
		for _, req := range []*logv1.TopicConsumeRequest{{Topic: "k", Cursor: "old"}, {Topic: "k", Offset: 1, CleanOffset: new(uint64(0))}} {
			require.Equal(t, apierr.TombstonesMissed{Topic: "k", Offset: 1}, refusal(topics.Consume(ctx, req)), name)
			require.Equal(t, apierr.TombstonesMissed{Topic: "k", Offset: 1}, refusal(stream(req, 1)), name)
		}
	}
}
