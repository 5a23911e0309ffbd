package forwardtest

import (
	"fmt"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// Call is an open call of log.v1.Topics, HoldCursor or Finish, which the test handles by hand.
type Call struct {
	grpc.ServerStream
	request proto.Message
	end     chan error
}

// Next waits for the node's next Call, and decodes its request into req.
func (n *Node) Next(req proto.Message) *Call {
	n.c.t.Helper()
	c := testutil.Receive(n.c.t, 5*time.Second, n.calls, "a call comes to node "+n.id)
	raw, err := proto.Marshal(c.request)
	require.NoError(n.c.t, err)
	require.NoError(n.c.t, proto.Unmarshal(raw, req))
	return c
}

// End ends the call with err.
func (c *Call) End(err error) { c.end <- err }

// Answer ends the call with resp, and reports the given position in the trailer, as a node does.
func (c *Call) Answer(resp proto.Message, position int) {
	c.SetTrailer(metadata.Pairs(record.MetadataPosition, fmt.Sprint(ClusterID, ":", position)))
	c.End(c.SendMsg(resp))
}

// passToTest passes a call to Next, and blocks until the test or the caller ends it.
func (n *Node) passToTest(req proto.Message, s grpc.ServerStream) error {
	c := &Call{s, req, make(chan error, 1)}
	for calls := n.calls; ; calls = nil {
		select {
		case calls <- c:
		case err := <-c.end:
			return err
		case <-s.Context().Done():
			return s.Context().Err()
		}
	}
}

func (n *Node) HoldCursor(r *nodev1.HoldCursorRequest, s grpc.ServerStreamingServer[nodev1.HoldCursorResponse]) error {
	return n.passToTest(r, s)
}

func (n *Node) handleUnknownMethod(_ any, s grpc.ServerStream) error {
	req := new(emptypb.Empty) // keeps all fields as unknown ones
	if err := s.RecvMsg(req); err != nil {
		return err
	}
	return n.passToTest(req, s)
}
