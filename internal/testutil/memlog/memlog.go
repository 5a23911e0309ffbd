// Package memlog is a log service in memory that fails on request, for tests of clients.
package memlog

import (
	"cmp"
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/wait"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// Log is the service. Its zero value is an empty log. A test sets the exported fields while no call runs.
type Log struct {
	logv1.UnimplementedLogServer

	Limit    int  // the length at which appending fails; 0: never
	Hang     bool // a produce stream hangs, as if it waited for a leader
	DropAcks bool // a produce stream appends, and acknowledges nothing

	mu          sync.Mutex
	records     []*logv1.Record // guarded by mu
	grew        wait.Signal     // guarded by mu; fired by each append
	breakOffset uint64          // the offset at which the next consume stream breaks; guarded by mu; 0: none
	breakErr    error           // the error that breaks the stream; guarded by mu; nil: Unavailable
	cluster     string          // the cluster that a position must name, as at a proxy; guarded by mu; empty: act as a node
	nextCluster string          // the cluster after a break; guarded by mu; empty: the same
}

// Of returns a log with records of these values.
func Of(values ...string) *Log {
	s := new(Log)
	for _, v := range values {
		_, _ = s.Append(&logv1.Record{Value: []byte(v)}) // it has no limit yet
	}
	return s
}

// Append sets the offset of r, sets its timestamp to that many hours after the epoch, appends r and returns the
// offset.
func (s *Log) Append(r *logv1.Record) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Limit > 0 && len(s.records) >= s.Limit {
		return 0, status.Error(codes.ResourceExhausted, "a limit is reached")
	}
	r.Offset = uint64(len(s.records))
	r.Timestamp = int64(len(s.records)) * int64(time.Hour)
	s.records = append(s.records, r)
	s.grew.Fire()
	return r.Offset, nil
}

// Records returns the records so far.
func (s *Log) Records() []*logv1.Record {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.records
}

// Await blocks until the log has n records.
func (s *Log) Await(n int) {
	for {
		s.mu.Lock()
		have := len(s.records)
		grew := s.grew.Next()
		s.mu.Unlock()
		if have >= n {
			return
		}
		<-grew
	}
}

// Clear removes all records.
func (s *Log) Clear() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.records = nil
}

// BreakAt makes the next consume stream that reaches the offset fail with err. A nil err stands for a
// server that stops.
func (s *Log) BreakAt(offset uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.breakOffset = offset
	s.breakErr = err
}

// IsBreakPending reports whether the failure that BreakAt has scheduled is still pending.
func (s *Log) IsBreakPending() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.breakOffset > 0
}

// ActAsProxy makes consume streams report a cluster id and check the client's position against it, as a proxy does.
// The id is `now` until a stream breaks, and `next` afterwards.
func (s *Log) ActAsProxy(now, next string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cluster, s.nextCluster = now, next
}

// Consume implements logv1.LogServer.
func (s *Log) Consume(_ context.Context, req *logv1.ConsumeRequest) (*logv1.ConsumeResponse, error) {
	records := s.Records()
	if req.GetOffset() >= uint64(len(records)) {
		return nil, apierr.OutOfRange{Offset: req.GetOffset(), Next: uint64(len(records))}.GRPCStatus().Err()
	}
	return &logv1.ConsumeResponse{Record: records[req.GetOffset()]}, nil
}

// Produce implements logv1.LogServer.
func (s *Log) Produce(_ context.Context, req *logv1.ProduceRequest) (*logv1.ProduceResponse, error) {
	off, err := s.Append(req.GetRecord())
	return &logv1.ProduceResponse{Offset: off}, err
}

// ProduceStream implements logv1.LogServer.
func (s *Log) ProduceStream(stream logv1.Log_ProduceStreamServer) error {
	for {
		req, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if s.Hang {
			<-stream.Context().Done()
			return stream.Context().Err()
		}
		off, err := s.Append(req.GetRecord())
		if err != nil {
			return err
		}
		if s.DropAcks {
			continue
		}
		if err := stream.Send(&logv1.ProduceResponse{Offset: off}); err != nil {
			return err
		}
	}
}

// ConsumeStream implements logv1.LogServer.
func (s *Log) ConsumeStream(req *logv1.ConsumeRequest, stream logv1.Log_ConsumeStreamServer) error {
	s.mu.Lock()
	cluster := s.cluster
	s.mu.Unlock()
	for _, at := range metadata.ValueFromIncomingContext(stream.Context(), "logd-position") {
		if posCluster, _, _ := strings.Cut(at, ":"); posCluster != cluster {
			return apierr.Invalid{Field: "logd-position", Why: "it is a position in cluster " + posCluster + ", and this proxy serves cluster " + cluster}
		}
	}
	if cluster != "" {
		if err := stream.SendHeader(metadata.Pairs("logd-position", cluster+":0")); err != nil {
			return err
		}
	}
	for off := req.GetOffset(); ; {
		s.mu.Lock()
		records := s.records
		grew := s.grew.Next()
		broken, err := s.breakOffset > 0 && off == s.breakOffset, s.breakErr
		if broken {
			s.breakOffset = 0
			s.cluster = cmp.Or(s.nextCluster, s.cluster)
		}
		s.mu.Unlock()
		if broken && err != nil {
			return err
		}
		if broken {
			return status.Error(codes.Unavailable, "the server stops")
		}
		if off < uint64(len(records)) {
			if err := stream.Send(&logv1.ConsumeResponse{Record: records[off]}); err != nil {
				return err
			}
			off++
			continue
		}
		select {
		case <-grew:
		case <-stream.Context().Done():
			return stream.Context().Err()
		}
	}
}

// GetOffsets implements logv1.LogServer.
func (s *Log) GetOffsets(_ context.Context, req *logv1.GetOffsetsRequest) (*logv1.GetOffsetsResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	res := &logv1.GetOffsetsResponse{Next: uint64(len(s.records))}
	if req.Time != nil {
		at := res.GetNext()
		for i, r := range s.records {
			if r.GetTimestamp() >= req.GetTime() {
				at = uint64(i)
				break
			}
		}
		res.AtTime = &at
	}
	return res, nil
}
