package e2e_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
)

func TestRecordsBeforeAnOversizedMessageGetResponses(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	const before = 200
	w := prepare(t, nil, func(opt *harness.Options) { opt.Nodes = 1 })
	w.up()
	for name, conn := range map[string]grpc.ClientConnInterface{"proxy": w.naive(), "node": w.dial("client", w.leader())} {
		acks, err := logv1.NewLogClient(conn).ProduceStream(w.ctx)
		require.NoError(t, err)
		for _, size := range append(make([]int, before), 32<<20) {
			require.NoError(t, acks.Send(&logv1.ProduceRequest{Record: &logv1.Record{Value: make([]byte, size)}}))
		}
		for i := range before {
			_, err := acks.Recv()
			require.NoError(t, err, "response %d of the %s", i, name)
		}
		_, err = acks.Recv()
		require.Equal(t, codes.InvalidArgument, status.Code(err), "%s: %v", name, err)
	}
}
