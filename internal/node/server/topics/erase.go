package topics

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/node/server/erasure"
	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/offsets"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	// maxAuditedRanges is how many ranges a line of the audit log lists.
	maxAuditedRanges = 20
	// purgePause is how long an erasure waits for a purge if too many ranges await theirs.
	purgePause = time.Second
)

// errOwnSearch refuses the calls of a client that searches for records and their copies itself. If the leader ignored their
// fields, that client would report an erasure that has not happened.
var errOwnSearch = protocol.TooOld("this client")

// Eraser is the part of Replica that erases records.
type Eraser interface {
	Erase(ctx context.Context, topic string, erase manifest.Erase) (purge uint64, _ error)
	SubmitTombstone(ctx context.Context, topic string, id uint64, key []byte) (*replica.PendingBatch, error)
	Unpurged(ctx context.Context, purge uint64) (map[string]string, error)
	IsPassive() bool
}

// Erase replaces the selected records and their copies by placeholders, and starts a purge.
func (s *Service) Erase(ctx context.Context, req *logv1.EraseRequest) (*logv1.EraseResponse, error) {
	if len(req.GetDeleteKey()) > 0 || req.GetSearchedTopic() != "" {
		return nil, errOwnSearch
	}
	if !offsets.SelectsRecords(req) {
		return s.purge(ctx, req)
	}
	c, plan, err := s.find(ctx, req)
	if err != nil {
		return nil, err
	}
	if len(req.GetRanges()) == 0 { // it may find nothing, and then leaves no other line
		c.by.Audit("topic", req.GetTopic(), "by_key", len(req.GetKeys()) > 0, "all", req.GetAll())
	}
	var purge uint64
	if err = plan.Run(ctx); err == nil {
		// This purges even if nothing was found: the log also holds the copies that it has refused meanwhile.
		purge, err = c.commit(ctx, "", manifest.Erase{Searched: req.GetTopic()})
	}
	if err != nil {
		return nil, c.outcomeOf(err)
	}
	resp := s.describePlan(plan)
	resp.ErasureId = purge
	if resp.GetIncomplete() != "" && !req.GetAllowIncomplete() {
		return nil, apierr.Precondition{Why: fmt.Sprintf("erasure %d has erased all else, but is incomplete: %s", purge, resp.GetIncomplete())}
	}
	return resp, nil
}

func (s *Service) describePlan(plan *erasure.Plan) *logv1.EraseResponse {
	return &logv1.EraseResponse{ClusterId: s.Progress.ClusterID(), Topics: plan.Found(), Incomplete: plan.Incomplete(), AbsentKeys: plan.AbsentKeys()}
}

// purge handles a request that selects no records. It compacts the topic, if it names one with keys.
func (s *Service) purge(ctx context.Context, req *logv1.EraseRequest) (_ *logv1.EraseResponse, err error) {
	name := req.GetTopic()
	c := &erasing{Service: s, by: call.CallerOf(ctx)}
	if name == "" && req.GetTopicId() != 0 {
		name, err = s.nameOf(ctx, c.by, req.GetTopicId())
		if err != nil {
			return nil, err
		}
	}
	var row string
	if name != "" {
		c.by, row, err = s.permitAtLeader(ctx, name)
	}
	if err != nil {
		return nil, err
	}
	c.audit(name, nil)
	purge, err := c.commit(ctx, row, manifest.Erase{Topic: req.GetTopicId()})
	if err != nil {
		return nil, err
	}
	return &logv1.EraseResponse{ErasureId: purge, ClusterId: s.Progress.ClusterID()}, nil
}

// find checks a request that selects records, and searches for them.
//
// Whoever may erase a record may also erase its dead letters. The cluster has made those copies, and to refuse would leave them.
func (s *Service) find(ctx context.Context, req *logv1.EraseRequest) (c *erasing, _ *erasure.Plan, err error) {
	c = &erasing{Service: s}
	name := req.GetTopic()
	if len(req.GetRanges()) > 0 {
		c.by, _, err = s.permitAtLeader(ctx, name)
	} else {
		c.by, err = call.CallerOf(ctx).Permit(name)
	}
	if err == nil && len(req.GetKeys()) > 0 { // the response reveals which records have the keys
		_, err = c.by.Permit(name, authz.Read)
	}
	if err != nil {
		return nil, nil, err
	}
	selection, err := selectionOf(req)
	if err != nil {
		return nil, nil, err
	}
	selection.IsPrivate = s.Replica.IsPassive()
	plan, err := erasure.Find(ctx, c, s.Catalog, selection)
	return c, plan, err
}

func selectionOf(req *logv1.EraseRequest) (s erasure.Selection, _ error) {
	ranges, keys := req.GetRanges(), req.GetKeys()
	switch {
	case len(ranges) > 0 && (len(keys) > 0 || req.GetAll()), len(keys) > 0 && req.GetAll(), !offsets.SelectsRecords(req):
		return s, apierr.Invalid{Field: "ranges", Why: "give exactly one of ranges, keys and all"}
	case len(keys) > manifest.MaxErasedKeys:
		return s, apierr.Invalid{Field: "keys", Why: fmt.Sprintf("%d keys exceed the limit of %d; split the list", len(keys), manifest.MaxErasedKeys)}
	case len(ranges) > manifest.MaxRanges:
		return s, apierr.Invalid{Field: "ranges", Why: fmt.Sprintf("%d ranges exceed the limit of %d; split the call", len(ranges), manifest.MaxRanges)}
	}
	for _, key := range keys {
		if len(key) == 0 || len(key) > record.MaxBytes {
			return s, apierr.Invalid{Field: "keys", Why: fmt.Sprintf("a key has %d bytes; give 1 to %d", len(key), record.MaxBytes)}
		}
	}
	for _, r := range ranges {
		if r.GetFirst() >= r.GetNext() {
			return s, apierr.Invalid{Field: "ranges", Why: fmt.Sprintf("[%d, %d) is empty; next is the offset after the last one", r.GetFirst(), r.GetNext())}
		}
	}
	return erasure.Selection{Topic: req.GetTopic(), TopicID: req.GetTopicId(), Offsets: offsets.FromAPI(ranges), Keys: keys, All: req.GetAll()}, nil
}

// erasing is the erasure.Leader of one call.
type erasing struct {
	*Service
	by         call.Caller
	hasChanged bool
}

func (c *erasing) Confirm(ctx context.Context) error { return c.Progress.ConfirmLeader(ctx) }

func (c *erasing) CheckTrim(p erasure.Partition) error {
	if _, err := c.by.Permit(p.Row); err != nil {
		return err
	}
	if c.isProtected(p.Row) {
		return topiclist.ProtectedError(p.Row, "erasing all its records")
	}
	return nil
}

func (c *erasing) Empty(ctx context.Context, p erasure.Partition, next uint64) error {
	if err := c.CheckTrim(p); err != nil { // the topic may be newer than the search
		return err
	}
	all := offsets.Set{{Next: next}}
	c.audit(p.Shown, all)
	if err := c.Replica.TrimTopic(ctx, p.Row, p.ID, record.Offset(next)); err != nil {
		return err
	}
	c.hasChanged = true
	// A trim leaves running jobs and the mirrors' copies alone, so the records have to be erased too.
	_, err := c.commit(ctx, p.Row, manifest.Erase{Topic: p.ID, Ranges: erasure.RangesOf(all), IsAll: true})
	return err
}

func (c *erasing) Erase(ctx context.Context, p erasure.Partition, set offsets.Set) error {
	// A later record may be a copy that only an earlier one identifies, so the last ranges go first.
	for _, some := range slices.Backward(slices.Collect(slices.Chunk(set, manifest.MaxRanges))) {
		c.audit(p.Shown, some)
		if _, err := c.commit(ctx, p.Row, manifest.Erase{Topic: p.ID, Ranges: erasure.RangesOf(some)}); err != nil {
			return err
		}
	}
	return nil
}

func (c *erasing) NoteKeys(ctx context.Context, p erasure.Partition, keys []manifest.ErasedKey) error {
	_, err := c.Replica.Erase(ctx, p.Row, manifest.Erase{Topic: p.ID, Keys: keys})
	return err
}

func (c *erasing) audit(topic string, set offsets.Set) {
	var audited []string
	for _, r := range set[:min(len(set), maxAuditedRanges)] {
		audited = append(audited, fmt.Sprintf("[%d, %d)", r.First, r.Next))
	}
	c.by.Audit("topic", topic, "ranges", len(set), "offsets", strings.Join(audited, " "))
}

// commit proposes an erasure. If too many ranges await their purge, it refuses a call that has changed nothing yet, and otherwise waits.
func (c *erasing) commit(ctx context.Context, row string, erase manifest.Erase) (purge uint64, err error) {
	for {
		purge, err = c.Replica.Erase(ctx, row, erase)
		switch {
		case !errors.Is(err, replica.ErrTooManyErasures):
			c.hasChanged = c.hasChanged || err == nil
			return purge, err
		case !c.hasChanged:
			return 0, apierr.Overloaded{RetryAfter: purgePause, Why: err.Error(), Limit: "erasures"}
		}
		if err := wait.Sleep(ctx, purgePause); err != nil {
			return 0, err
		}
	}
}

// DeleteKey needs no permission to produce: whoever may erase a key's records may delete it.
func (c *erasing) DeleteKey(ctx context.Context, p erasure.Partition, key []byte) (uint64, error) {
	c.by.Audit("topic", p.Shown, "tombstones", 1)
	pending, err := c.Replica.SubmitTombstone(ctx, p.Row, p.ID, key)
	if err != nil {
		return 0, err
	}
	result, err := pending.Wait(ctx)
	if err != nil {
		c.hasChanged = true // the tombstone was submitted, and may still commit
		return 0, call.OutcomeError(err)
	} else if err := result.Parts[0].Err; err != nil {
		return 0, err
	}
	c.hasChanged = true
	return uint64(result.FirstOffset), nil
}

func (c *erasing) Explain(err error) string { return status.Convert(c.by.Explain(err)).Message() }

// outcomeOf returns the error of an erasure that has begun. One that asks for a retry would say that nothing has changed.
func (c *erasing) outcomeOf(err error) error {
	if c.hasChanged && apierr.CanRetryIdempotent(c.by.Explain(err)) {
		return apierr.OutcomeUnknown{}
	}
	return err
}

// GetErasure asks every member whether it has finished a purge, or previews an erasure.
func (s *Service) GetErasure(ctx context.Context, req *logv1.GetErasureRequest) (*logv1.GetErasureResponse, error) {
	switch {
	case req.GetTopic() != "":
		return nil, errOwnSearch
	case req.GetPreview() != nil && req.GetErasureId() != 0:
		return nil, apierr.Invalid{Field: "preview", Why: "it excludes erasure_id; make two calls"}
	case req.GetPreview() != nil:
		_, plan, err := s.find(ctx, req.GetPreview())
		if err != nil {
			return nil, err
		}
		return &logv1.GetErasureResponse{Preview: s.describePlan(plan)}, nil
	}
	reasons, err := s.Replica.Unpurged(ctx, req.GetErasureId())
	if err != nil {
		return nil, err
	}
	resp := &logv1.GetErasureResponse{Done: len(reasons) == 0}
	for _, id := range slices.Sorted(maps.Keys(reasons)) {
		why := reasons[id]
		resp.Pending = append(resp.Pending, &logv1.PendingMember{
			NodeId: id, Reason: why, AwaitsBackup: replica.AwaitsBackup(why), AwaitsOperator: replica.AwaitsOperator(why),
		})
	}
	return resp, nil
}
