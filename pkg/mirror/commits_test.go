package mirror

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
)

func TestACopyHasTheCommitsOfKafkaGroups(t *testing.T) {
	ctx, a, b := twoSites(t)
	commit := func(s *site, group, metadata string) []*nodev1.OffsetRefusal {
		offsets := []*nodev1.GroupOffset{{Topic: []byte("in"), Offset: 9, Metadata: []byte(metadata)}}
		return must(nodev1.NewKafkaClient(s.Conn()).CommitOffsets(ctx, &nodev1.CommitOffsetsRequest{Group: []byte(group), Generation: -1, Offsets: offsets})).GetRefusals()
	}
	target := nodev1.NewKafkaClient(b.Conn())
	requireCopied := func(group string, offset int64, metadata string) {
		t.Helper()
		got := must(target.FetchOffsets(ctx, &nodev1.FetchOffsetsRequest{Group: []byte(group), Partitions: []*nodev1.GroupOffset{{Topic: []byte("in")}}})).GetOffsets()[0]
		require.Equal(t, []any{offset, metadata}, []any{got.GetOffset(), string(got.GetMetadata())})
	}
	a.produce("in", 2)
	require.Empty(t, commit(a, "g", "first"))
	require.Empty(t, commit(a, "g #2", "first"))

	for _, metadata := range []string{"first", "second"} {
		require.Empty(t, commit(a, "g", metadata))
		require.Empty(t, mirrorOnce(a, b).Problems)
		requireCopied("g", 9, metadata)
	}
	requireCopied("g #2", 9, "first")
	require.EqualValues(t, kerr.PolicyViolation.Code, commit(b, "g", "")[0].GetError().GetCode())
	require.EqualValues(t, kerr.PolicyViolation.Code, must(target.DeleteGroups(ctx, &nodev1.DeleteGroupsRequest{Group: []byte("g")})).GetError().GetCode())
}
