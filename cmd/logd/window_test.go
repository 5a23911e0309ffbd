package main

import (
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memlog"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// lateTopics acknowledges nothing until the client has sent all its records.
type lateTopics struct {
	logv1.UnimplementedTopicsServer
}

func (lateTopics) ProduceBatchStream(stream logv1.Topics_ProduceBatchStreamServer) error {
	if err := stream.SendHeader(metadata.Pairs(record.MetadataLogTopic, record.DefaultTopic)); err != nil {
		return err
	}
	var offsets []uint64
	var next uint64
	for message, err := stream.Recv(); err == nil; message, err = stream.Recv() {
		offsets = append(offsets, next)
		next += uint64(len(message.GetRecords()))
	}
	for _, offset := range offsets {
		if err := stream.Send(&logv1.ProduceBatchResponse{Offsets: []uint64{offset}}); err != nil {
			return err
		}
	}
	return nil
}

// lateLog is lateTopics for streams of single records, which the benchmark sends.
type lateLog struct{ memoryLog }

func (*lateLog) ProduceStream(stream logv1.Log_ProduceStreamServer) error {
	var count uint64
	for _, err := stream.Recv(); err == nil; _, err = stream.Recv() {
		count++
	}
	for offset := range count {
		if err := stream.Send(&logv1.ProduceResponse{Offset: offset}); err != nil {
			return err
		}
	}
	return nil
}

func TestTheCommandsBoundTheirWindowInBytes(t *testing.T) {
	const count = 3 * client.DefaultWindow
	srv, lis := grpc.NewServer(), testutil.Listen(t)
	logv1.RegisterTopicsServer(srv, lateTopics{})
	logv1.RegisterLogServer(srv, &lateLog{memoryLog{memlog.Of()}})
	testutil.Serve(t, srv, lis)
	addr := lis.Addr().String()

	got := logd(t, strings.Repeat("x\n", count), "produce", "-address", addr, "-format", "json")
	require.Zero(t, got.code, got.stderr)
	require.JSONEq(t, `{"produced": 3072, "acked": 3072, "first_offset": 0, "last_offset": 3071}`, got.stdout)

	s := benchSummary(t, "produce", "-stream", "-n", strconv.Itoa(count), "-address", addr)
	require.EqualValues(t, count, s.Records)
	require.Zero(t, s.Failed)
}
