package main

import (
	"bytes"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/pages"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/test/exporttest"
)

// fakeBackupNode is a fake node for backups. The test supplies its responses.
type fakeBackupNode struct {
	nodev1.UnimplementedNodeServer
	plan             func() (*nodev1.BackupPlan, error) // nil: the log has [2, 12)
	stream           backupStream                       // serves the streams, one after the other
	requestedOffsets []uint64                           // the offset that each stream asked for
}

type backupStream func(from uint64, s nodev1.Node_FetchBackupPagesServer) error

func (a *fakeBackupNode) PlanBackupPages(_ *nodev1.PlanBackupRequest, s nodev1.Node_PlanBackupPagesServer) error {
	if a.plan == nil {
		return s.Send(planOf(2, 12))
	}
	plan, err := a.plan()
	if err != nil {
		return err
	}
	return s.Send(plan)
}

func (a *fakeBackupNode) FetchBackupPages(s nodev1.Node_FetchBackupPagesServer) error {
	req, err := receiveBackupRequest(s)
	if err != nil {
		return err
	}
	from := req.GetPlan().GetTopics()[0].GetFirst()
	a.requestedOffsets = append(a.requestedOffsets, from)
	return a.stream(from, s)
}

func receiveBackupRequest(s nodev1.Node_FetchBackupPagesServer) (*nodev1.FetchBackupRequest, error) {
	return pages.Join(s.Recv, func(whole, page *nodev1.FetchBackupRequest) { proto.Merge(whole, page) })
}

const backupClusterID = "3a3a1e60-8b5e-4a3e-9f1c-1f3a7d1f0c55"

func planOf(first, next uint64) *nodev1.BackupPlan {
	topic := &nodev1.BackupTopic{Name: "default", Id: 1, First: first, Next: next, Settings: &nodev1.TopicSettings{}}
	return &nodev1.BackupPlan{ClusterId: backupClusterID, Begin: first, End: next, Topics: []*nodev1.BackupTopic{topic}}
}

// fetchResponse returns a response with count batches of two records each. The first batch starts at the given offset.
func fetchResponse(from uint64, count int) *nodev1.FetchBackupResponse {
	r := &nodev1.FetchBackupResponse{Position: from + uint64(2*count)}
	for i := range count {
		r.Batches = append(r.Batches, &nodev1.BackupBatch{
			Topic: "default", FirstOffset: from + uint64(2*i), Count: 2, Timestamp: int64(1000 + i), Records: []byte{1, 'a', 2, 'b', 'c'},
		})
	}
	return r
}

// backUp runs logd backup against the fake node, and returns the backup's path and the command's result.
func backUp(t *testing.T, a *fakeBackupNode, args ...string) (file string, got result) {
	t.Helper()
	addr := serve(t, func(srv *grpc.Server) { nodev1.RegisterNodeServer(srv, a) })
	file = filepath.Join(t.TempDir(), "b.logd")
	return file, logd(t, "", append([]string{"backup", "-address", addr, "-o", file}, args...)...)
}

func TestBackupSaysThatANodeIsTooOld(t *testing.T) {
	withoutSettings := planOf(2, 12)
	withoutSettings.Topics[0].Settings = nil
	for name, node := range map[string]nodev1.NodeServer{
		"a plan without settings": &fakeBackupNode{plan: func() (*nodev1.BackupPlan, error) { return withoutSettings, nil }},
		"no plan":                 nodev1.UnimplementedNodeServer{},
	} {
		got := logd(t, "", "backup", "-address", serve(t, func(srv *grpc.Server) { nodev1.RegisterNodeServer(srv, node) }))
		require.Equal(t, 1, got.code, name)
		require.Empty(t, got.stdout, name)
		require.Contains(t, got.stderr, protocol.TooOld("the server").Error(), name)
	}
}

// inspect verify checks a backup file without a node.
func TestVerifyABackup(t *testing.T) {
	file, got := backUp(t, &fakeBackupNode{stream: func(_ uint64, s nodev1.Node_FetchBackupPagesServer) error {
		return s.Send(fetchResponse(2, 5))
	}})
	require.Equal(t, 0, got.code, got.stderr)
	got = logd(t, "", "inspect", "verify", file)
	require.Equal(t, 0, got.code, got.stderr)
	require.Contains(t, got.stdout, "is complete: the records [")
	b, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, b[:len(b)-1], 0o600))
	got = logd(t, "", "inspect", "verify", file)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "incomplete or corrupt")
}

// The command asks again if the node knows no leader yet, waits for a node that goes away,
// and resumes where it stopped.
func TestBackupResumesAfterTransientErrors(t *testing.T) {
	a := &fakeBackupNode{}
	a.plan = func() (*nodev1.BackupPlan, error) {
		a.plan = nil
		return nil, apierr.NotLeader{}
	}
	a.stream = func(_ uint64, s nodev1.Node_FetchBackupPagesServer) error {
		switch len(a.requestedOffsets) {
		case 1:
			return apierr.Behind{Visible: 1}
		case 2:
			if err := s.Send(fetchResponse(2, 1)); err != nil {
				return err
			}
			return apierr.Draining{}
		case 3:
			if err := s.Send(fetchResponse(4, 1)); err != nil {
				return err
			}
			return apierr.Overloaded{RetryAfter: time.Second} // the client was slow
		}
		last := fetchResponse(6, 3)
		last.Batches[2].Count, last.Batches[2].Records = 1, []byte{1, 'a'} // the plan ends at 11
		for _, r := range []*nodev1.FetchBackupResponse{fetchResponse(6, 0), last} {
			if err := s.Send(r); err != nil {
				return err
			}
		}
		<-s.Context().Done() // the stream never ends by itself
		return nil
	}
	file, got := backUp(t, a, "-to", "11")
	require.Equal(t, 0, got.code, got.stderr)
	require.Equal(t, []uint64{2, 2, 4, 6}, a.requestedOffsets)
	require.Contains(t, got.stderr, "[2, 11) of cluster "+backupClusterID)
	h, all := exporttest.ReadFile(t, file)
	require.Equal(t, backupClusterID, h.Cluster)
	require.EqualValues(t, 2, h.First)
	require.Len(t, all, 5)
	require.Equal(t, export.Batch{Topic: "default", FirstOffset: 2, Count: 2, Timestamp: 1000, Records: []byte{1, 'a', 2, 'b', 'c'}}, all[0])
	require.Equal(t, export.Batch{Topic: "default", FirstOffset: 10, Count: 1, Timestamp: 1002, Records: []byte{1, 'a'}}, all[4], "the last batch is cut at -to")
}

// The node may be restarting when the backup begins.
func TestBackupWaitsForItsNode(t *testing.T) {
	addr, file := testutil.UnusedAddr(t), filepath.Join(t.TempDir(), "b.logd")
	withGrowingTimeout(t, func(timeout time.Duration) bool {
		return failsWith(t, logd(t, "", "backup", "-address", addr, "-o", file, "-timeout", timeout.String()), "is it running")
	})
	require.NoFileExists(t, file)

	lis, err := net.Listen("tcp", addr)
	require.NoError(t, err)
	done := make(chan result, 1)
	go func() { done <- logd(t, "", "backup", "-address", addr, "-o", file, "-timeout", testTimeout.String()) }()
	first, err := lis.Accept()
	require.NoError(t, err)
	require.NoError(t, first.Close()) // fails the first attempt
	srv := grpc.NewServer()
	nodev1.RegisterNodeServer(srv, &fakeBackupNode{stream: func(_ uint64, s nodev1.Node_FetchBackupPagesServer) error {
		return s.Send(fetchResponse(2, 5))
	}})
	served := make(chan error, 1)
	go func() { served <- srv.Serve(lis) }()
	got := <-done
	require.Equal(t, 0, got.code, got.stderr)
	srv.Stop()
	require.NoError(t, <-served)
	_, all := exporttest.ReadFile(t, file)
	require.Len(t, all, 5)
}

// A rejected certificate stays rejected, so the command does not retry.
func TestBackupDoesNotRetryARejectedCertificate(t *testing.T) {
	node := tlstest.NewCA(t, "test").Source(t, tlsconf.RoleStorage, "n1")
	addr := serve(t, func(srv *grpc.Server) { nodev1.RegisterNodeServer(srv, &fakeBackupNode{}) },
		grpc.Creds(credentials.NewTLS(node.Server([]string{tlsconf.ALPNgRPC}, tlsconf.RoleAdmin))))
	admin := tlstest.NewCA(t, "test").Files(t, tlsconf.RoleAdmin, "you")
	began := time.Now()
	got := logd(t, "", "backup", "-address", addr, "-ca-cert", admin.CA, "-cert", admin.Cert, "-key", admin.Key, "-timeout", "1h")
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "certificate")
	require.Less(t, time.Since(began), testTimeout)
}

// An empty log has a backup, too.
func TestBackupOfAnEmptyLog(t *testing.T) {
	a := &fakeBackupNode{plan: func() (*nodev1.BackupPlan, error) { return planOf(7, 7), nil }}
	a.stream = func(_ uint64, s nodev1.Node_FetchBackupPagesServer) error {
		return s.Send(fetchResponse(7, 0))
	}
	file, got := backUp(t, a)
	require.Equal(t, 0, got.code, got.stderr)
	h, all := exporttest.ReadFile(t, file)
	require.EqualValues(t, 7, h.First)
	require.Empty(t, all)
}

// An incomplete backup leaves no file.
func TestAFailedBackupLeavesNoFile(t *testing.T) {
	sends := func(rs ...*nodev1.FetchBackupResponse) backupStream {
		return func(_ uint64, s nodev1.Node_FetchBackupPagesServer) error {
			for _, r := range rs {
				if err := s.Send(r); err != nil {
					return err
				}
			}
			return apierr.OutOfRange{Offset: 4, Lowest: 6, Next: 12} // retention has deleted the next records
		}
	}
	short := fetchResponse(2, 1)
	short.Batches[0].Records = short.Batches[0].Records[:2]
	for name, tc := range map[string]struct {
		args    []string
		stream  backupStream
		wantErr string
	}{
		"a lost log":        {nil, func(uint64, nodev1.Node_FetchBackupPagesServer) error { return apierr.PositionUnknown{} }, "position does not exist"},
		"a gap":             {nil, sends(fetchResponse(2, 1), fetchResponse(6, 1)), "offset 6 where 4 must come next"},
		"a truncated batch": {nil, sends(short), "is truncated"},
		"deleted meanwhile": {nil, sends(fetchResponse(2, 1)), "offset 4 outside [6, 12)"},
		"below the log":     {[]string{"-from", "1"}, nil, "all from 1 on was asked for, but the log has [2, 12)"},
		"beyond the log":    {[]string{"-to", "13"}, nil, "[0, 13) was asked for, but the log has [2, 12)"},
		"-from above -to":   {[]string{"-from", "5", "-to", "4"}, nil, "[5, 4) was asked for, but the log has [2, 12)"},
	} {
		t.Run(name, func(t *testing.T) {
			file, got := backUp(t, &fakeBackupNode{stream: tc.stream}, tc.args...)
			require.Equal(t, 1, got.code, got.stderr)
			require.Contains(t, got.stderr, tc.wantErr)
			require.NoFileExists(t, file)
		})
	}
}

// The command gives up on a node that falls silent.
func TestBackupOfASilentNode(t *testing.T) {
	stream := func(_ uint64, s nodev1.Node_FetchBackupPagesServer) error {
		if err := s.Send(fetchResponse(2, 1)); err != nil {
			return err
		}
		<-s.Context().Done()
		return nil
	}
	withGrowingTimeout(t, func(timeout time.Duration) bool {
		file, got := backUp(t, &fakeBackupNode{stream: stream}, "-timeout", timeout.String())
		require.NoFileExists(t, file)
		return failsWith(t, got, "has sent nothing for "+timeout.String())
	})
}

// Retention deletes the first records while the command asks for them. The backup then begins at the new
// lowest offset, unless the user named an offset.
func TestBackupRestartsAtTheNewLowestOffset(t *testing.T) {
	for name, from := range map[string]string{"the lowest": "0", "an offset": "2"} {
		t.Run(name, func(t *testing.T) {
			a := &fakeBackupNode{}
			a.stream = func(first uint64, s nodev1.Node_FetchBackupPagesServer) error {
				if first == 2 {
					a.plan = func() (*nodev1.BackupPlan, error) { return planOf(6, 12), nil }
					return apierr.OutOfRange{Offset: 2, Lowest: 6, Next: 12}
				}
				return s.Send(fetchResponse(6, 3))
			}
			file, got := backUp(t, a, "-from", from)
			if from != "0" {
				require.Equal(t, 1, got.code)
				require.NoFileExists(t, file)
				return
			}
			require.Equal(t, 0, got.code, got.stderr)
			h, all := exporttest.ReadFile(t, file)
			require.EqualValues(t, 6, h.First)
			require.Len(t, all, 3)
		})
	}
}

// The command also gives up on a node that responds but sends no more records.
func TestBackupOfANodeThatMakesNoProgress(t *testing.T) {
	stream := func(_ uint64, s nodev1.Node_FetchBackupPagesServer) error {
		for {
			if err := s.Send(fetchResponse(2, 0)); err != nil {
				return err
			}
			select {
			case <-time.After(10 * time.Millisecond):
			case <-s.Context().Done():
				return nil
			}
		}
	}
	withGrowingTimeout(t, func(timeout time.Duration) bool {
		file, got := backUp(t, &fakeBackupNode{stream: stream}, "-timeout", timeout.String())
		require.NoFileExists(t, file)
		return failsWith(t, got, "the node has only the records up to 2")
	})
}

// slowWriter is a writer that accepts data only after a delay.
type slowWriter struct {
	bytes.Buffer
	once  sync.Once
	delay time.Duration
}

func (s *slowWriter) Write(b []byte) (int, error) {
	s.once.Do(func() { time.Sleep(s.delay) })
	return s.Buffer.Write(b)
}

// A slow reader of the backup does not count as silence of the node.
func TestBackupForASlowReader(t *testing.T) {
	const size = 300 << 10 // more than the command buffers
	record := testutil.Batch(make([]byte, size))
	a := &fakeBackupNode{stream: func(_ uint64, s nodev1.Node_FetchBackupPagesServer) error {
		for off := range uint64(10) {
			r := &nodev1.FetchBackupResponse{Batches: []*nodev1.BackupBatch{{Topic: "default", FirstOffset: 2 + off, Count: 1, Timestamp: 1, Records: record}}}
			if err := s.Send(r); err != nil {
				return err
			}
		}
		<-s.Context().Done()
		return nil
	}}
	addr := serve(t, func(srv *grpc.Server) { nodev1.RegisterNodeServer(srv, a) })
	var out *slowWriter
	withGrowingTimeout(t, func(timeout time.Duration) bool {
		out = &slowWriter{delay: 2 * timeout}
		return runMain(t.Context(), cli.Env{Stdout: out, Stderr: t.Output()},
			[]string{"backup", "-address", addr, "-timeout", timeout.String()}) == 0
	})
	require.Greater(t, out.Len(), 10*size)
}
