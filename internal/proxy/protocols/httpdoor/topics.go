package httpdoor

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/scan"
	"github.com/logd-io/logd/internal/wire/apiconf"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// offsetsJSON and topicJSON use the same JSON field names as the command line's output.
type offsetsJSON struct {
	Name   string        `json:"name"`
	ID     uint64        `json:"id"`
	Lowest record.Offset `json:"lowest_offset"`
	Next   record.Offset `json:"next_offset"`
}

type topicJSON struct {
	offsetsJSON
	Bytes          uint64    `json:"bytes"`
	Stored         uint64    `json:"stored_bytes,omitempty"`
	Held           uint64    `json:"held_bytes"`
	LastWrite      time.Time `json:"last_write,omitzero"`
	Retain         uint64    `json:"retain_seconds"`
	RetainSize     uint64    `json:"retain_bytes"`
	KeepUnfinished bool      `json:"keep_unfinished"`
	PinnedJobs     uint64    `json:"pinned_jobs,omitempty"`
	Keys           string    `json:"keys,omitempty"`
	TombstoneAge   uint64    `json:"tombstone_seconds,omitempty"`
	Indexing       bool      `json:"indexing,omitempty"`
	Cursors        uint32    `json:"cursors,omitempty"`
	Queues         uint32    `json:"queues,omitempty"`
	AppendOnly     bool      `json:"append_only,omitempty"`
	AppendOnlyFrom *uint64   `json:"append_only_from,omitempty"`
	Partitions     uint32    `json:"partitions,omitempty"`
	CompactionLag  uint64    `json:"compaction_lag_seconds,omitempty"`
	Compression    string    `json:"compression,omitempty"`
	Undecided      uint64    `json:"undecided,omitempty"`
	InGaps         uint64    `json:"gap_offsets,omitempty"`
	Protected      bool      `json:"protected,omitempty"`
	Restoring      bool      `json:"restoring,omitempty"`
}

func topicToJSON(t *logv1.Topic) topicJSON {
	offsets := offsetsJSON{t.GetName(), t.GetId(), record.Offset(t.GetLowest()), record.Offset(t.GetNext())}
	var keys string
	if mode := record.KeyMode(t.GetKeys()); mode != record.NoKeys {
		keys = mode.String()
	}
	var compression string
	if c := record.Compression(t.GetCompression()); c != record.NoCompression {
		compression = c.String()
	}
	var appendOnlyFrom *uint64
	if t.GetAppendOnly() {
		appendOnlyFrom = new(t.GetAppendOnlyFrom())
	}
	return topicJSON{
		offsets, t.GetBytes(), t.GetStoredBytes(), t.GetHeldBytes(), timeOf(t.GetLastWrite()),
		t.GetRetainSeconds(), t.GetRetainBytes(), t.GetKeepUnfinished(), t.GetPinnedJobs(), keys, t.GetTombstoneSeconds(), t.GetIndexing(),
		t.GetCursors(), t.GetQueues(), t.GetAppendOnly(), appendOnlyFrom, t.GetPartitions(), t.GetCompactionLagSeconds(), compression,
		t.GetUndecided(), t.GetGapOffsets(), t.GetProtected(), t.GetRestoring(),
	}
}

// topicHandler describes and manages topics.
type topicHandler struct{}

func (topicHandler) list(ctx context.Context, x *exchange) error {
	req := &logv1.ListTopicsRequest{
		Prefix: x.params.Get("prefix"), Contains: x.params.Get("contains"), After: x.params.Get("after"), Limit: valueOr(x.params.count("n"), 0),
		EachPartition: valueOr(x.params.flag("each_partition"), false),
	}
	var resp logv1.ListTopicsResponse
	if err := x.backend.call(ctx, logv1.Topics_ListTopics_FullMethodName, req, &resp); err != nil {
		return err
	}
	return x.respond(http.StatusOK, struct {
		Topics []topicJSON `json:"topics"`
		More   bool        `json:"more"`
	}{convertAll(resp.GetTopics(), topicToJSON), resp.GetMore()})
}

func (h topicHandler) get(ctx context.Context, x *exchange) error {
	resp, err := topicSource{x}.Offsets(ctx, nil)
	if refusal, ok := scan.AsPartitioned(err); ok {
		return h.getSums(ctx, x, refusal.Topic)
	}
	if err != nil {
		return err
	}
	offsets := offsetsJSON{x.topic, resp.GetTopicId(), record.Offset(resp.GetLowest()), record.Offset(resp.GetNext())}
	return x.respond(http.StatusOK, struct {
		offsetsJSON
		Undecided uint64  `json:"undecided,omitempty"`
		RangeEnd  *uint64 `json:"range_end,omitempty"`
	}{offsets, resp.GetNext() - scan.ReadableEnd(resp), resp.RangeEnd})
}

// getSums describes a topic with several partitions by the sums of their offsets, as the list of topics does.
func (topicHandler) getSums(ctx context.Context, x *exchange, name string) error {
	// A name sorts before all others that begin with it.
	req := &logv1.ListTopicsRequest{Prefix: name, Limit: 1}
	var resp logv1.ListTopicsResponse
	if err := x.backend.call(ctx, logv1.Topics_ListTopics_FullMethodName, req, &resp); err != nil {
		return err
	}
	if len(resp.GetTopics()) == 0 || resp.GetTopics()[0].GetName() != name {
		return apierr.TopicNotFound{Topic: name}
	}
	topic := topicToJSON(resp.GetTopics()[0])
	return x.respond(http.StatusOK, struct {
		offsetsJSON
		Partitions uint32 `json:"partitions,omitempty"`
	}{topic.offsetsJSON, topic.Partitions})
}

func (h topicHandler) create(ctx context.Context, x *exchange) error {
	req := apiconf.CreateRequest(h.settings(x))
	var resp logv1.Topic
	err := x.backend.call(ctx, logv1.Topics_CreateTopic_FullMethodName, req, &resp)
	if apierr.ReasonOf(err) == apierr.ReasonTopicExists && x.isCreateOnly() {
		return withStatus(http.StatusPreconditionFailed, err)
	}
	if err != nil {
		return err
	}
	return x.respond(http.StatusCreated, topicToJSON(&resp))
}

func (h topicHandler) set(ctx context.Context, x *exchange) error {
	req := h.settings(x)
	if apiconf.TopicFields(req) == 0 {
		x.params.refuse("", "give the setting to change, like retain_age=7d")
	}
	var resp logv1.Topic
	if err := x.backend.call(ctx, logv1.Topics_SetTopic_FullMethodName, req, &resp); err != nil {
		return err
	}
	return x.respond(http.StatusOK, topicToJSON(&resp))
}

func (topicHandler) delete(ctx context.Context, x *exchange) error {
	if path, _, _ := strings.Cut(x.r.RequestURI, "?"); strings.HasSuffix(path, "/") { // clients make this path out of keys/..
		return apierr.Invalid{Why: `to delete the topic, omit the slash at the end of the path; to delete the key "..", use /keys?key=..`}
	}
	req := &logv1.DeleteTopicRequest{Topic: x.topic, TopicId: valueOr(x.params.number("topic_id"), 0)}
	return callNoContent(ctx, x, logv1.Topics_DeleteTopic_FullMethodName, req)
}

func (topicHandler) settings(x *exchange) *logv1.SetTopicRequest {
	return &logv1.SetTopicRequest{
		Topic: x.topic, RetainSeconds: x.params.seconds("retain_age", "the cluster's retention"), KeepUnfinished: x.params.flag("keep_unfinished"),
		RetainBytes: param(&x.params, "retain_size", "a size like 512MiB or 10GiB, or 0 for none", syntax.ParseSize),
		Keys: param(&x.params, "keys", "history (keep every record of a key) or newest (keep only the newest)", func(text string) (logv1.KeyMode, error) {
			mode, err := record.ParseKeyMode(text)
			return logv1.KeyMode(mode), err
		}),
		TombstoneSeconds: x.params.seconds("tombstone_age", "a day"), AppendOnly: x.params.flag("append_only"),
		Partitions: x.params.count("partitions"), CompactionLagSeconds: x.params.seconds("compaction_lag", "none"),
		Compression: param(&x.params, "compression", "zstd or none", func(text string) (logv1.Compression, error) {
			compression, err := record.ParseCompression(text)
			return logv1.Compression(compression), err
		}),
	}
}
