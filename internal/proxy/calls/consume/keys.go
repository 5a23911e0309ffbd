package consume

import (
	"cmp"
	"context"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/proxy/calls/relay"
	"github.com/logd-io/logd/internal/proxy/routing/route"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// GetKey handles Keys.Get, and sets *servedBy as Consume does.
func (svc *Service) GetKey(ctx context.Context, req *logv1.GetKeyRequest, servedBy *string) (*relay.EncodedMessage, error) {
	return svc.readKey(ctx, req, keyFetch{kind: nodev1.KeyRead_KEY_READ_GET}, servedBy)
}

// GetManyKeys handles Keys.GetMany, and sets *servedBy as Consume does.
func (svc *Service) GetManyKeys(ctx context.Context, req *logv1.GetManyKeysRequest, servedBy *string) (*relay.EncodedMessage, error) {
	// The node checks this too, but a waiting call must not hold so many decoded keys.
	if n := len(req.GetKeys()); n > maxLookupKeys {
		return nil, apierr.Invalid{Field: "keys", Why: fmt.Sprintf("the request has %d keys; give 1 to %d in each", n, maxLookupKeys)}
	}
	return svc.readKey(ctx, req, keyFetch{kind: nodev1.KeyRead_KEY_READ_MANY}, servedBy)
}

// ReadKey handles Keys.Read, and sets *servedBy as Consume does.
func (svc *Service) ReadKey(ctx context.Context, req *logv1.ReadKeyRequest, servedBy *string) (*relay.EncodedMessage, error) {
	return svc.readKey(ctx, req, keyFetch{kind: nodev1.KeyRead_KEY_READ_HISTORY}, servedBy)
}

// ReadKeyRange handles Keys.ReadRange, and sets *servedBy as Consume does.
func (svc *Service) ReadKeyRange(ctx context.Context, req *logv1.ReadKeyRangeRequest, servedBy *string) (*relay.EncodedMessage, error) {
	return svc.readKey(ctx, req, keyFetch{kind: nodev1.KeyRead_KEY_READ_RANGE, isStrict: req.GetStrict()}, servedBy)
}

const maxLookupKeys = 1000

type keyRequest interface {
	proto.Message
	GetTopic() string
	GetLinearizable() bool
}

// keyFetch says how the nodes serve a read of the service Keys.
type keyFetch struct {
	kind     nodev1.KeyRead
	isStrict bool // the client would rather scan than wait for the index
}

// ownKeyMethods has the reads that a node of protocol 6 serves only under a method of their own.
var ownKeyMethods = map[nodev1.KeyRead]string{
	nodev1.KeyRead_KEY_READ_MANY:  nodev1.Node_FetchKeys_FullMethodName,
	nodev1.KeyRead_KEY_READ_RANGE: nodev1.Node_FetchKeyRange_FullMethodName,
}

// canShareCall reports whether Node.GatherKeys serves such reads too.
func (f keyFetch) canShareCall() bool { return ownKeyMethods[f.kind] == "" }

// isPage reports whether the response can have many records.
func (f keyFetch) isPage() bool { return f.kind != nodev1.KeyRead_KEY_READ_GET }

func (svc *Service) readKey(ctx context.Context, req keyRequest, how keyFetch, servedBy *string) (*relay.EncodedMessage, error) {
	return awaitBucket(ctx, func() (*relay.EncodedMessage, error) { return svc.readKeyOnce(ctx, req, how, servedBy) })
}

func (svc *Service) readKeyOnce(ctx context.Context, req keyRequest, how keyFetch, servedBy *string) (*relay.EncodedMessage, error) {
	encoded, err := proto.Marshal(req)
	if single, ok := req.(record.KeyRequest); ok {
		err = cmp.Or(record.CheckKey(single.GetKey()), err)
	}
	if err = cmp.Or(record.CheckTopic(req.GetTopic()), err); err != nil {
		return nil, recorderr.Refusal("", err)
	}
	ctx, cancel := svc.relay.Bounded(ctx)
	defer cancel()
	principal, err := svc.relay.AdmitRead(ctx)
	if err != nil {
		return nil, err
	}
	t := topic{name: req.GetTopic()}
	s, position, named, err := svc.readPosition(ctx, t, principal, req.GetLinearizable())
	if err != nil {
		return nil, err
	}
	r := svc.reader(t, routingKey(ctx))
	r.linearizable = req.GetLinearizable()
	r.servedBy = servedBy
	if how.canShareCall() {
		r.chosen = svc.keys.nodeFor(r.table, r.routingKey)
	}
	if r.linearizable {
		svc.metrics.linearReads.Inc()
	}
	got, err := r.fetchKey(relay.ForPrincipal(ctx, principal), principal, how, &nodev1.FetchKeyRequest{Request: encoded, Read: how.kind, MinPosition: uint64(position)})
	if err != nil {
		return nil, s.Explain(err)
	}
	if r.linearizable {
		s.Learn(record.Position(got.GetPosition()))
	}
	// The session advances also for a missing key, or a lagging node could bring a deleted key back (X28).
	s.Confirm(record.Position(got.GetPosition()), named, position)
	svc.sessions.SetHeader(ctx, s, position)
	if len(got.GetResponse()) == 0 {
		return nil, apierr.KeyNotFound{Topic: t.name}
	}
	svc.relay.Rates.ChargeRead(principal, len(got.GetResponse()))
	if !how.isPage() {
		if err := recorderr.RefuseErased(t.name, got.GetResponse()); err != nil {
			return nil, err
		}
	}
	svc.relay.CountServed(*servedBy, how.countRecords(got.GetResponse()))
	return &relay.EncodedMessage{Data: mem.BufferSlice{mem.SliceBuffer(got.GetResponse())}}, nil
}

// fetchKey returns the response of the first node that can give one.
func (r *reader) fetchKey(ctx context.Context, principal string, how keyFetch, req *nodev1.FetchKeyRequest) (*nodev1.FetchKeyResponse, error) {
	r.awaitedPosition = record.Position(req.GetMinPosition())
	return readShort(ctx, r, how.isPage(), func(ctx context.Context, r *reader, limit grpc.CallOption) (*nodev1.FetchKeyResponse, error) {
		got := new(nodev1.FetchKeyResponse)
		var indexing error
		err := r.tryNodes(ctx, func(ctx context.Context, up route.Upstream, _ bool) (err error) {
			if how.canShareCall() {
				got, err = r.svc.keys.fetch(ctx, up, principal, req, limit)
			} else {
				err = up.Conn().Invoke(ctx, ownKeyMethods[how.kind], req, got, grpc.StaticMethod(), limit)
			}
			if apierr.ReasonOf(err) == apierr.ReasonNotRead && !how.isStrict {
				indexing = relay.Refusal(err)
				err = apierr.Behind{} // which is retried
			}
			return err
		})
		if apierr.ReasonOf(err) == apierr.ReasonBehind {
			err = cmp.Or(indexing, err)
		}
		return got, err
	})
}
