package read

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/replica/catalog"
	"github.com/logd-io/logd/pkg/replica/pack"
	"github.com/logd-io/logd/pkg/server/internal/call"
	"github.com/logd-io/logd/pkg/server/internal/progress"
)

// A page of a key's history ends with the record that reaches one of these.
const (
	keyPageRecords = 1000
	keyPageBytes   = 1 << 20
)

// keyCall is a Keys.Get or Keys.Read.
type keyCall struct {
	readCall
	query catalog.KeyQuery
	page  catalog.KeyPage
}

// Key returns the handler of Keys.Read if history is true, and otherwise that of Keys.Get.
func (s *Service) Key(history bool) func(context.Context, *call.Frame) (*call.Frame, error) {
	return func(ctx context.Context, in *call.Frame) (*call.Frame, error) {
		k, err := s.parseKey(call.CallerOf(ctx), in, history)
		if err != nil {
			return nil, err
		}
		out, err := pack.Await(ctx, k.bucketWait(), func() ([]byte, error) { return k.respond(ctx, 0, progress.LinearizableTimeout) })
		if err == nil && out == nil {
			return nil, apierr.KeyNotFound{Topic: k.name}
		}
		return call.Response(out), k.translateError(err)
	}
}

// FetchKey handles Node.FetchKey.
func (s *Service) FetchKey(ctx context.Context, req *nodev1.FetchKeyRequest) (*nodev1.FetchKeyResponse, error) {
	k, err := s.parseKey(call.CallerOf(ctx), &call.Frame{In: req.GetRequest()}, req.GetHistory())
	if err != nil {
		return nil, err
	}
	k.positions = true
	k.failsOver = true
	out, err := pack.Await(ctx, k.bucketWait(), func() ([]byte, error) { return k.respond(ctx, req.GetMinPosition(), progress.DefaultWait) })
	return &nodev1.FetchKeyResponse{Response: out, Position: uint64(k.seen())}, err
}

func (s *Service) parseKey(by call.Caller, in *call.Frame, history bool) (*keyCall, error) {
	var k keyCall
	var req record.KeyRequest
	var err error
	if history {
		r := new(logv1.ReadKeyRequest)
		req = r
		err = in.Decode(r)
		k.query = catalog.KeyQuery{
			From: record.Offset(r.GetOffset()), WithDeleted: r.GetWithDeleted(),
			MaxRecords: int(min(cmp.Or(r.GetLimit(), keyPageRecords), keyPageRecords)), MaxBytes: keyPageBytes,
		}
	} else {
		r := new(logv1.GetKeyRequest)
		req = r
		err = in.Decode(r)
		k.query = catalog.KeyQuery{OnlyNewest: true, ScanBefore: record.Offset(r.GetScanBefore())}
	}
	if err != nil {
		return nil, err
	}
	k.readCall, err = s.readTopic(by, req.GetTopic(), req.GetTopicId())
	k.query.Key = req.GetKey()
	k.query.Patience = pack.NoWait
	k.linearizable = req.GetLinearizable()
	k.withTimes = req.GetWithTimes()
	return &k, cmp.Or(err, record.CheckKey(req.GetKey()))
}

// respond returns the encoded response, or nil if a Get finds no key.
func (k *keyCall) respond(ctx context.Context, seen uint64, timeout time.Duration) ([]byte, error) {
	if err := k.by.Rates.CheckRead(k.by.Principal); err != nil {
		return nil, err
	}
	if _, err := k.open(ctx, seen, timeout); err != nil {
		return nil, err
	}
	if !k.linearizable && !k.s.Replica.View().Ready { // a returning node may have keys that were deleted long ago
		return nil, k.s.Progress.BehindError()
	}
	var r Buffer
	defer r.Free()
	if err := r.reserveBriefly(ctx, k.query.MaxBytes+record.MaxBytes); err != nil {
		return nil, err
	}
	// The read may have waited. The caller must not get a record that arrived after it lost its permission.
	if err := k.by.Recheck(); err != nil {
		return nil, err
	}
	_, err := awaitPack(ctx, &k.readCall, func() (_ []record.Batch, err error) {
		k.page, err = k.s.Catalog.ReadOrScanKey(k.id, k.query)
		return k.page.Records, err
	})
	switch {
	case errors.Is(err, catalog.ErrNotFound):
		// The topic has vanished since the call opened it. Only lookup can tell a deletion from a node that is behind.
		if err := k.lookup(ctx); err != nil {
			return nil, err
		}
		return nil, k.s.Progress.BehindError()
	case errors.Is(err, catalog.ErrNotIndexed), errors.Is(err, catalog.ErrKeyFile):
		// The key may exist, so the response must not say that it is absent.
		return nil, apierr.NotRead{Why: call.ExplainLookup(k.name, err)}
	case err != nil:
		return nil, err
	}
	// Scanned bytes count, or a search for absent keys could read the whole topic at no cost.
	k.by.Rates.ChargeRead(k.by.Principal, max(recordBytes(k.page.Records), k.page.Scanned))
	return k.encode()
}

func (k *keyCall) encode() ([]byte, error) {
	p := &k.page
	var rest proto.Message
	switch {
	case !k.query.OnlyNewest:
		rest = &logv1.ReadKeyResponse{TopicId: k.id, More: p.More, Next: uint64(p.Next), DeletedBefore: uint64(p.Since)}
	case len(p.Records) == 0 && p.ScanBefore == 0:
		return nil, nil
	default:
		rest = &logv1.GetKeyResponse{TopicId: k.id, ScanBefore: uint64(p.ScanBefore)}
	}
	out := make([]byte, 0, recordBytes(p.Records)+(len(p.Records)+2)*record.Overhead)
	for _, b := range p.Records {
		rec, _, _ := record.Cut(b.Records)
		out = k.timesOf(b).AppendKeyRecord(out, rec, b.First)
	}
	return proto.MarshalOptions{}.MarshalAppend(out, rest)
}

// seen returns the position for the client's session. The lower it is, the less its next read waits for another follower.
func (k *keyCall) seen() record.Position {
	switch p := &k.page; {
	case k.linearizable:
		return p.Topic.Position
	case k.query.OnlyNewest && len(p.Records) > 0:
		return p.Records[0].PositionAfter()
	default:
		return p.Topic.PositionAfter
	}
}
