package read

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/progress"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/replica/store/pack"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	"github.com/logd-io/logd/pkg/apierr"
)

// keyCall is a read of the service Keys.
type keyCall struct {
	readCall
	readPage     func() (catalog.KeyPage, error)
	encode       func() ([]byte, error)          // returns the response with page
	readWhole    func() (catalog.KeyPage, error) // readPage for all partitions
	isForWhole   bool                            // the request has a bare name, and may use readWhole
	needsWhole   bool                            // only readWhole understands the request
	isOneRecord  bool
	needsKeys    bool          // the caller has no other way to read a topic without keys
	isLikeStream bool          // the caller asks for stored records, and not whether the key exists
	until        record.Offset // the end of the range that the caller has named, or 0
	awaitsBelow  record.Offset // see catalog.KeyQuery.AwaitsBelow; it is the topic's end when the call first reads

	page      catalog.KeyPage
	pageClean record.Offset // the clean offset of a strict read
}

// Key returns the handler of a read of the service Keys.
func (s *Service) Key(kind nodev1.KeyRead) func(context.Context, *call.Frame) (*call.Frame, error) {
	return func(ctx context.Context, in *call.Frame) (*call.Frame, error) { return s.keyForClient(ctx, in, kind) }
}

func (s *Service) keyForClient(ctx context.Context, in *call.Frame, kind nodev1.KeyRead) (*call.Frame, error) {
	k := &keyCall{readCall: readCall{s: s, by: call.CallerOf(ctx)}}
	if err := k.parse(kind, in); err != nil {
		return nil, err
	}
	out, err := pack.Await(ctx, k.bucketWait(), func() ([]byte, error) { return k.respond(ctx, 0, progress.LinearizableTimeout) })
	if err == nil && out == nil {
		return nil, apierr.KeyNotFound{Topic: k.name}
	}
	if err == nil && k.isOneRecord { // a proxy checks that itself, once its session has the response's position
		err = recorderr.RefuseErased(k.name, out)
	}
	return call.Response(out), k.translateError(err)
}

// FetchKey handles Node.FetchKey.
func (s *Service) FetchKey(ctx context.Context, req *nodev1.FetchKeyRequest) (*nodev1.FetchKeyResponse, error) {
	k, err := s.parseForProxy(call.CallerOf(ctx), req)
	if err != nil {
		return nil, err
	}
	return k.respondToProxy(ctx, req.GetMinPosition())
}

func (s *Service) parseForProxy(by call.Caller, req *nodev1.FetchKeyRequest) (*keyCall, error) {
	k := &keyCall{readCall: readCall{s: s, by: by, isProxy: true}}
	return k, k.parse(req.GetRead(), &call.Frame{In: req.GetRequest()})
}

func (k *keyCall) respondToProxy(ctx context.Context, seen uint64) (*nodev1.FetchKeyResponse, error) {
	out, err := awaitForProxy(ctx, &k.readCall, func() ([]byte, error) { return k.respond(ctx, seen, progress.DefaultWait) })
	return &nodev1.FetchKeyResponse{Response: out, Position: uint64(k.seen())}, err
}

// keysRequest has the fields that all reads of the service Keys share.
type keysRequest interface {
	proto.Message
	GetTopic() string
	GetTopicId() uint64
	GetLinearizable() bool
	GetWithTimes() bool
}

// decode fills req, and begins the read of its topic if the caller has the permission.
func (k *keyCall) decode(in *call.Frame, req keysRequest) (err error) {
	if err := in.Decode(req); err != nil {
		return err
	}
	k.by, err = k.by.Permit(req.GetTopic())
	row, namesPartition := record.ResolveTopic(req.GetTopic())
	k.name = row
	k.isForWhole = !namesPartition
	k.id = req.GetTopicId()
	k.linearizable = req.GetLinearizable()
	k.withTimes = req.GetWithTimes()
	return err
}

// respond returns the encoded response, or nil if a Get finds no key. It waits a little for the transactions that were open
// when the call began, if the response depends on them.
func (k *keyCall) respond(ctx context.Context, seen uint64, timeout time.Duration) ([]byte, error) {
	deadline := time.Now().Add(min(catalog.OpenWait, k.bucketWait()))
	for {
		out, err := k.respondAtOnce(ctx, seen, timeout)
		open, isOpen := errors.AsType[*catalog.OpenError](err)
		if !isOpen {
			return out, err
		}
		if open.Topic == k.name {
			err = k.waitFor(ctx, open.Offset, time.Until(deadline))
		} else { // the call can wait only for partition 0
			err = wait.Sleep(ctx, 5*retryPause)
		}
		if err != nil {
			return nil, err
		}
		if !time.Now().Before(deadline) {
			return nil, k.s.refuseOpen(open)
		}
	}
}

func (k *keyCall) respondAtOnce(ctx context.Context, seen uint64, timeout time.Duration) ([]byte, error) {
	if err := k.by.Rates.CheckRead(k.by.Principal); err != nil {
		return nil, err
	}
	if _, err := k.open(ctx, seen, timeout); err != nil {
		return nil, err
	}
	// A session does not cover a topic's settings, so a follower must not refuse a topic that has just got keys.
	mayLackKeys := k.needsKeys && !k.topic.HasKeys()
	// The previous page may have come from a node that is ahead. Newest first, this one would skip the records that it lacks.
	mayLackRecords := k.until > k.topic.Next
	if (mayLackKeys || mayLackRecords) && !k.linearizable {
		if err := k.s.Progress.CatchUp(ctx, timeout); err != nil {
			return nil, err
		}
	}
	if !k.linearizable && !k.isLikeStream && !k.s.Replica.View().Ready { // a returning node may have keys that were deleted long ago
		return nil, k.s.Progress.BehindError()
	}
	k.awaitsBelow = cmp.Or(k.awaitsBelow, k.topic.Next)
	var r Buffer
	defer r.Free()
	if err := r.reserveBriefly(ctx, k.cost()); err != nil {
		return nil, err
	}
	// The read may have waited. The caller must not get a record that arrived after it lost its permission.
	if err := k.by.Recheck(); err != nil {
		return nil, err
	}
	_, err := awaitPack(ctx, &k.readCall, func() (_ []record.Batch, err error) {
		k.page, err = k.read()
		if err != nil {
			k.page.Records = nil // the call may wait for the bucket, without a reservation
		}
		return k.page.Records, err
	})
	switch {
	case errors.Is(err, catalog.ErrNotFound):
		// The topic has vanished since the call opened it. Only lookup can tell a deletion from a node that is behind.
		if err := k.lookup(ctx); err != nil {
			return nil, err
		}
		return nil, k.s.Progress.BehindError()
	case errors.Is(err, catalog.ErrNoKeys):
		return nil, apierr.KeysDisabled{Topic: k.name}
	case errors.Is(err, catalog.ErrNotIndexed), errors.Is(err, catalog.ErrKeyFile):
		// The key may exist, so the response must not say that it is absent.
		return nil, apierr.NotRead{Why: call.ExplainLookup(k.name, err)}
	case err != nil:
		return nil, err
	}
	if err := k.checkLargePage(ctx); err != nil {
		return nil, err
	}
	// Scanned bytes count, or a search for absent keys could read the whole topic at no cost.
	k.by.Rates.ChargeRead(k.by.Principal, max(recordBytes(k.page.Records), k.page.Scanned))
	return k.encode()
}

// cost returns the memory of the read. A large record counts a third time: the catalog copies it out of the batch that it
// has read, and a scan may hold that copy while it reads and copies the next one.
func (k *keyCall) cost() int {
	largest := k.largestPart()
	limit := max(record.MaxBytes, largest)
	if !k.isOneRecord {
		limit += keyPageBytes
	}
	return readCost(limit) + largest
}

// seen returns the position for the client's session. The lower it is, the less its next read waits for another follower.
func (k *keyCall) seen() record.Position {
	switch p := &k.page; {
	case k.linearizable:
		return p.Topic.Position
	case k.isOneRecord && len(p.Records) > 0:
		return max(p.Records[0].PositionAfter(), p.Topic.Transactions.DecidedAt)
	default:
		return p.Topic.SeenPosition()
	}
}
