package history_test

import (
	"context"
	"errors"
	"io"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// fault is a kind of wrong behaviour that a faultyServer shows now and then.
type fault string

const (
	noFault             fault = "nothing"
	losesAcked          fault = "acknowledges a record without appending it"
	appendsTwice        fault = "appends twice"
	repeatsOffset       fault = "acknowledges two records at one offset"
	changesContent      fault = "appends a different value"
	reordersStream      fault = "appends a produce stream out of order"
	dropsFromStream     fault = "leaves a record of a produce stream out"
	breaksRealTime      fault = "puts a later record before an acknowledged record"
	skips               fault = "leaves a record out of a stream"
	repeats             fault = "delivers a record twice"
	forgetsWrites       fault = "reports a next offset below its client's writes"
	lagsOnSecondProxy   fault = "reports a shorter log through the second proxy"
	appendsNotSent      fault = "returns NOT_SENT for an appended record"
	showsDifferent      fault = "shows a reader another value"
	servesStaleReads    fault = "answers a linearizable read with stale data"
	deniesWrite         fault = "says that its client's write is out of range"
	forgetsRequest      fault = "forgets a request id"
	deliversUncommitted fault = "delivers an uncommitted record"
	refusesExisting     fault = "refuses an offset inside the range that it names"
)

// faultyServer is a gRPC server that acts as one of two proxies in front of a shared in-memory log. It has one
// configurable fault, which it shows at every seventh opportunity.
type faultyServer struct {
	logv1.UnimplementedLogServer
	fault  fault
	second bool // it is the second of the two proxies
	*sharedLog
}

type sharedLog struct {
	mu      sync.Mutex
	records []*logv1.Record
	keys    map[string]uint64
	grew    chan struct{} // closed and replaced, under mu, when records grows
	chances int
	hole    int // 1 + the offset of a placeholder that a later record overwrites; 0: none
}

// isFaultDue reports whether l shows the fault f at this opportunity. mu is held.
func (l *faultyServer) isFaultDue(f fault) bool {
	if l.fault != f {
		return false
	}
	l.chances++
	return l.chances%7 == 0
}

// put appends rec and returns its offset. mu is held.
func (l *faultyServer) put(rec *logv1.Record) uint64 {
	rec = proto.CloneOf(rec)
	rec.Offset, rec.Timestamp = uint64(len(l.records)), 1+int64(len(l.records))
	l.records = append(l.records, rec)
	close(l.grew)
	l.grew = make(chan struct{})
	return rec.Offset
}

func (l *faultyServer) append(rec *logv1.Record) (uint64, error) {
	switch {
	case l.isFaultDue(losesAcked):
		return uint64(len(l.records)), nil
	case l.isFaultDue(appendsTwice):
		defer l.put(rec)
	case l.isFaultDue(repeatsOffset):
		return l.put(rec) - 1, nil
	case l.isFaultDue(changesContent):
		return l.put(&logv1.Record{Value: append([]byte("not "), rec.GetValue()...)}), nil
	case l.isFaultDue(appendsNotSent):
		l.put(rec)
		return 0, apierr.NotSent{}
	case l.fault == breaksRealTime && l.hole > 0:
		at := l.hole - 1
		l.records[at] = proto.CloneOf(rec)
		l.records[at].Offset, l.records[at].Timestamp, l.hole = uint64(at), 1, 0
		return uint64(at), nil
	case l.isFaultDue(breaksRealTime):
		l.hole = int(l.put(&logv1.Record{})) + 1
	}
	return l.put(rec), nil
}

func (l *faultyServer) Produce(ctx context.Context, req *logv1.ProduceRequest) (*logv1.ProduceResponse, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	md, _ := metadata.FromIncomingContext(ctx)
	id := md.Get("logd-request-id")
	if len(id) > 0 {
		if off, ok := l.keys[id[0]]; ok && !l.isFaultDue(forgetsRequest) {
			return &logv1.ProduceResponse{Offset: off}, nil
		}
	}
	off, err := l.append(req.GetRecord())
	if err == nil && len(id) > 0 {
		l.keys[id[0]] = off
	}
	return &logv1.ProduceResponse{Offset: off}, err
}

func (l *faultyServer) ProduceStream(s grpc.BidiStreamingServer[logv1.ProduceRequest, logv1.ProduceResponse]) error {
	for {
		req, err := s.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		recs := []*logv1.Record{req.GetRecord()}
		l.mu.Lock()
		if l.isFaultDue(reordersStream) { // append this record after the next one
			l.mu.Unlock()
			req, err = s.Recv()
			if err == nil {
				recs = append(recs, req.GetRecord())
			}
			l.mu.Lock()
			var offs []uint64
			for i := range recs {
				offs = append(offs, l.put(recs[len(recs)-1-i]))
			}
			l.mu.Unlock()
			for i := range offs {
				if err := s.Send(&logv1.ProduceResponse{Offset: offs[len(offs)-1-i]}); err != nil {
					return err
				}
			}
			continue
		}
		if l.isFaultDue(dropsFromStream) {
			// The next record is appended, and the stream breaks before any answer.
			l.mu.Unlock()
			req, err = s.Recv()
			if err != nil {
				return nil
			}
			l.mu.Lock()
			l.put(req.GetRecord())
			l.mu.Unlock()
			return apierr.OutcomeUnknown{}
		}
		off, err := l.append(recs[0])
		l.mu.Unlock()
		if err != nil {
			return err
		}
		if err := s.Send(&logv1.ProduceResponse{Offset: off}); err != nil {
			return err
		}
	}
}

func (l *faultyServer) Consume(_ context.Context, req *logv1.ConsumeRequest) (*logv1.ConsumeResponse, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	off, next := req.GetOffset(), uint64(len(l.records))
	switch {
	case off >= next:
	case req.GetLinearizable() && l.isFaultDue(servesStaleReads), !req.GetLinearizable() && l.isFaultDue(deniesWrite):
		next = off
	case l.isFaultDue(refusesExisting):
		return nil, apierr.OutOfRange{Offset: off, Next: next}
	}
	if off >= next {
		return nil, apierr.OutOfRange{Offset: off, Next: next}
	}
	return &logv1.ConsumeResponse{Record: l.recordForReader(off)}, nil
}

// recordForReader returns the record that a reader gets for the offset, which a fault may alter. mu is held.
func (l *faultyServer) recordForReader(off uint64) *logv1.Record {
	rec := l.records[off]
	if l.isFaultDue(showsDifferent) {
		rec = proto.CloneOf(rec)
		rec.Value = append(rec.Value, '!')
	}
	return rec
}

func (l *faultyServer) GetOffsets(context.Context, *logv1.GetOffsetsRequest) (*logv1.GetOffsetsResponse, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := uint64(len(l.records))
	if next > 0 && l.isFaultDue(forgetsWrites) {
		next /= 2
	}
	if l.second && next > 0 && l.fault == lagsOnSecondProxy {
		next /= 2
	}
	return &logv1.GetOffsetsResponse{Next: next}, nil
}

func (l *faultyServer) ConsumeStream(req *logv1.ConsumeRequest, s grpc.ServerStreamingServer[logv1.ConsumeResponse]) error {
	for at := req.GetOffset(); ; at++ {
		l.mu.Lock()
		for at >= uint64(len(l.records)) || l.hole > 0 {
			grew := l.grew
			l.mu.Unlock()
			select {
			case <-grew:
			case <-s.Context().Done():
				return nil
			}
			l.mu.Lock()
		}
		send := []*logv1.Record{l.recordForReader(at)}
		if l.isFaultDue(skips) {
			send = nil
		}
		if l.isFaultDue(repeats) {
			send = append(send, send[0])
		}
		if l.isFaultDue(deliversUncommitted) && at == uint64(len(l.records))-1 {
			lost := proto.CloneOf(send[0])
			lost.Offset, lost.Value = at+1<<20, []byte("vanishes")
			send = append(send, lost)
		}
		l.mu.Unlock()
		for _, rec := range send {
			if err := s.Send(&logv1.ConsumeResponse{Record: rec}); err != nil {
				return err
			}
		}
	}
}

// serve serves l and returns a connection to it.
func serve(t *testing.T, l *faultyServer) *grpc.ClientConn {
	t.Helper()
	srv := grpc.NewServer()
	logv1.RegisterLogServer(srv, l)
	return testutil.ServeInMemory(t, srv)
}
