package kafka

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/logd-io/logd/internal/proxy/calls/consume"
	"github.com/logd-io/logd/internal/proxy/calls/session"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/apierr"
)

func TestFetchByIDIsOfferedOnlyIfEveryNodeServesIt(t *testing.T) {
	for lacks, want := range map[bool]int16{false: 13, true: 12} {
		s, _ := pipeServer(t, route.Spec{LacksFetchByID: lacks})
		got, err := (&request{Server: s, api: s.apiOf(kmsg.ApiVersions)}).apiVersions(t.Context(), nil)
		require.NoError(t, err)
		offered := map[int16]int16{}
		for _, a := range got.(*kmsg.ApiVersionsResponse).ApiKeys {
			offered[a.ApiKey] = a.MaxVersion
		}
		require.Equal(t, want, offered[kmsg.Fetch.Int16()])
	}
}

// The client has connected before any node was ready. An error code would end its consumer.
func TestAFetchByIDInAnOlderFormatClosesItsConnection(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		g := newBacklogRig(t, 0)
		calls := 0
		g.request = topicsRequest(t, g.api.kind, func(_, _ any) error {
			calls++
			spec := g.Relay.Tables.Load().Spec
			spec.LacksFetchByID = true
			g.Relay.Tables.(*route.Holder).Publish(route.New(spec))
			return apierr.Invalid{Field: "partitions", Why: "one refers to a topic that the request lacks"}
		})
		g.Reads = consume.New(g.Relay, session.New(session.Config{}, func() string { return "c" }), consume.Config{})
		g.version = fetchByIDVersion
		req := &kmsg.FetchRequest{Topics: []kmsg.FetchRequestTopic{{TopicID: topicIDsOf("c").toKafka(7), Partitions: make([]kmsg.FetchRequestTopicPartition, 1)}}}
		for range 2 {
			_, err := g.fetch(g.ctx, req)
			require.ErrorIs(t, err, errFetchByID)
			require.Equal(t, 1, calls)
		}
	})
}
