package consume

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// ReadCursorBatch reads the batch that the leader has granted to a Consume with a cursor, normally from a follower. bookmark and
// index are those of the grant. It returns the client's encoded response, or nil if there was no record after all.
func (svc *Service) ReadCursorBatch(ctx context.Context, principal string, req *logv1.TopicConsumeRequest, bookmark string, index uint64, servedBy *string,
) ([]byte, record.Position, error) {
	t, err := requestedTopic(req.GetTopic(), 0)
	if err != nil {
		return nil, 0, err
	}
	fetch := t.request(0, 0, waitForPosition)
	fetch.Bookmark = bookmark
	fetch.MinIndex = index
	fetch.WholeRequest, err = proto.Marshal(&logv1.TopicConsumeRequest{Cursor: req.GetCursor(), MaxRecords: req.GetMaxRecords(), WithTimes: req.GetWithTimes()})
	if err != nil {
		return nil, 0, err
	}
	read := func(ctx context.Context, r *reader, limit grpc.CallOption) (*nodev1.FetchResponse, error) {
		fetched := new(nodev1.FetchResponse)
		return fetched, r.tryNodes(ctx, func(ctx context.Context, up route.Upstream, _ bool) error {
			var m relay.ReceivedMessage
			defer m.Free()
			if err := up.Conn().Invoke(ctx, nodev1.Node_FetchTopic_FullMethodName, fetch, &m, relay.NodeCodec(), limit); err != nil {
				return err
			}
			return proto.Unmarshal(m.Bytes(), fetched)
		})
	}
	fetched, err := awaitBucket(ctx, func() (*nodev1.FetchResponse, error) {
		ctx, cancel := svc.relay.Bounded(ctx)
		defer cancel()
		r := svc.reader(t, routingKey(ctx))
		r.servedBy = servedBy
		return readShort(relay.ForPrincipal(ctx, principal), r, true, read)
	})
	return fetched.GetResponses(), record.Position(fetched.GetVisible()), err
}
