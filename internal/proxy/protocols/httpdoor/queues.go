package httpdoor

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/wire/apiconf"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

type queueJSON struct {
	Topic       string        `json:"topic"`
	Name        string        `json:"name"`
	LeaseMs     uint32        `json:"lease_ms"`
	MaxAttempts uint32        `json:"max_attempts"`
	MaxInFlight uint32        `json:"max_in_flight"`
	ByKey       bool          `json:"by_key"`
	Paused      bool          `json:"paused"`
	FirstOpen   record.Offset `json:"first_open_offset"`
	Lag         uint64        `json:"lag"`
	LagMs       uint64        `json:"lag_ms"`
	Held        uint64        `json:"held,omitempty"`
	InFlight    uint32        `json:"in_flight"`
	Waiting     uint32        `json:"waiting"`
	Dead        uint64        `json:"dead"`
	Skipped     uint64        `json:"skipped"`

	BackoffMs    *uint64     `json:"backoff_ms,omitempty"`
	MaxBackoffMs *uint64     `json:"max_backoff_ms,omitempty"`
	MaxBlocked   *uint32     `json:"max_blocked,omitempty"`
	DeadAgeMs    *uint64     `json:"dead_age_ms,omitempty"`
	Jobs         *countsJSON `json:"jobs,omitempty"`

	RateLimit    *uint32   `json:"rate_limit,omitempty"`
	RatePeriodMs *uint64   `json:"rate_period_ms,omitempty"`
	Cron         *string   `json:"cron,omitempty"`
	CronZone     *string   `json:"cron_zone,omitempty"`
	NextTick     time.Time `json:"next_tick,omitzero"`

	Unique      *bool   `json:"unique,omitempty"`
	SkipOverlap *bool   `json:"skip_overlap,omitempty"`
	RateBurst   *uint32 `json:"rate_burst,omitempty"`

	Partitions       uint32   `json:"partitions,omitempty"`
	PausedPartitions []uint32 `json:"paused_partitions,omitempty"`
}

func queueToJSON(q *logv1.Queue) queueJSON {
	s := cmp.Or(q.GetSettings(), new(logv1.QueueSettings))
	return queueJSON{
		q.GetTopic(), q.GetName(), s.GetLeaseMs(), s.GetMaxAttempts(), s.GetMaxInFlight(), s.GetByKey(), s.GetPaused(),
		record.Offset(q.GetFirstOpen()), q.GetLag(), q.GetLagMs(), q.GetHeld(), q.GetInFlight(), q.GetWaiting(), q.GetDead(), q.GetSkipped(),
		s.BackoffMs, s.MaxBackoffMs, s.MaxBlocked, s.DeadAgeMs, countsToJSON(q.GetJobs()),
		s.RateLimit, s.RatePeriodMs, s.Cron, s.CronZone, timeOf(q.GetNextTick()),
		s.Unique, s.SkipOverlap, s.RateBurst, q.GetPartitions(), q.GetPausedPartitions(),
	}
}

type deliveryJSON struct {
	Record  *recordJSON `json:"record"`
	Receipt string      `json:"receipt"`
	Attempt uint32      `json:"attempt"`
	LeaseMs uint32      `json:"lease_ms"`
}

func (f valueForm) deliveryToJSON(d *logv1.Delivery) deliveryJSON {
	return deliveryJSON{f.inPartition(d.Partition).recordToJSON(d.GetRecord()), d.GetReceipt(), d.GetAttempt(), d.GetLeaseMs()}
}

// queueHandler serves workers, and manages queues.
type queueHandler struct{}

func (queueHandler) describe(ctx context.Context, x *exchange) error {
	var resp logv1.ListQueuesResponse
	if err := x.backend.call(ctx, logv1.Topics_ListQueues_FullMethodName, listRequest(x), &resp); err != nil {
		return err
	}
	return sendConsumers(x, "queues", convertAll(resp.GetQueues(), queueToJSON), resp.GetMore(), apierr.QueueNotFound{Topic: x.topic, Queue: x.name()})
}

func (queueHandler) receive(ctx context.Context, x *exchange) error {
	p := &x.params
	form := x.params.valueForm()
	req := &logv1.ReceiveRequest{
		Topic: x.topic, Queue: x.name(), Worker: p.Get("worker"), Process: p.Get("process"), MaxRecords: valueOr(p.count("n"), 1), WaitMs: valueOr(p.millis("wait"), 0),
	}
	// The other jobs would be leased and never shown, and each would lose an attempt.
	if x.isValueWanted() && req.GetMaxRecords() > 1 {
		p.refuse("n", "a response in %s has one record", valueType)
	}
	var resp logv1.ReceiveResponse
	if err := x.backend.call(ctx, logv1.Topics_Receive_FullMethodName, req, &resp); err != nil {
		return err
	}
	switch {
	case !x.isValueWanted():
		return x.respond(http.StatusOK, map[string]any{"deliveries": convertAll(resp.GetDeliveries(), form.deliveryToJSON)})
	case len(resp.GetDeliveries()) == 0:
		return x.sendValue(nil)
	}
	d := resp.GetDeliveries()[0]
	x.w.Header().Set("Logd-Receipt", d.GetReceipt())
	x.w.Header().Set("Logd-Attempt", fmt.Sprint(d.GetAttempt()))
	x.w.Header().Set("Logd-Lease-Ms", fmt.Sprint(d.GetLeaseMs()))
	if d.Partition != nil {
		x.w.Header().Set("Logd-Partition", fmt.Sprint(d.GetPartition()))
	}
	return x.sendValue(d.GetRecord())
}

func (h queueHandler) ack(ctx context.Context, x *exchange) error {
	p := &x.params
	form := x.params.valueForm()
	action := logv1.AckAction(logv1.AckAction_value["ACK_ACTION_"+strings.ToUpper(p.Get("action"))])
	isRelease := strings.EqualFold(p.Get("action"), "release")
	if action == 0 && !isRelease && p.Has("action") { // also refuse an empty action: a script's unset variable must not finish a record
		p.refuse("action", "%.40q: write done, retry, release, give_up or extend", p.Get("action"))
	}
	req := &logv1.AckRequest{
		Topic: x.topic, Queue: x.name(), Receipts: strings.SplitN(p.Get("receipts"), ",", maxListItems),
		Action: cmp.Or(action, logv1.AckAction_ACK_ACTION_DONE), DelayMs: valueOr(p.millis("delay"), 0), Reason: strings.ToValidUTF8(p.Get("reason"), "?"),
		NextRecords: valueOr(p.count("n"), 0), Worker: p.Get("worker"), Process: p.Get("process"),
	}
	var resp logv1.AckResponse
	if err := h.sendAck(ctx, x, req, isRelease, &resp); err != nil {
		return err
	}
	body := map[string]any{"results": convertAll(resp.GetResults(), func(r logv1.AckResult) string {
		return strings.ToLower(strings.TrimPrefix(r.String(), "ACK_RESULT_"))
	})}
	if resp.GetLeaseMs() > 0 {
		body["lease_ms"] = resp.GetLeaseMs()
	}
	if req.GetNextRecords() > 0 {
		body["deliveries"] = convertAll(resp.GetDeliveries(), form.deliveryToJSON)
	}
	return x.respond(http.StatusOK, body)
}

// sendAck uses the service Jobs for what Topics.Ack cannot express.
func (queueHandler) sendAck(ctx context.Context, x *exchange, req *logv1.AckRequest, isRelease bool, resp *logv1.AckResponse) error {
	delay := x.params.longMillis("delay")
	isRetry := req.GetAction() == logv1.AckAction_ACK_ACTION_RETRY
	// Topics.Ack takes 0 for the queue's backoff, and refuses a delay beyond the longest lease.
	needsJobs := delay != nil && (*delay == 0 || *delay > uint64(record.MaxLease.Milliseconds()))
	switch {
	case (isRelease || isRetry) && req.GetNextRecords() > 0:
		return apierr.Invalid{Field: "next_records", Why: "only the action done leases further records"}
	case isRelease:
		release := &logv1.ReleaseRequest{Topic: x.topic, Queue: x.name(), Receipts: req.GetReceipts(), DelayMs: valueOr(delay, 0)}
		return x.backend.call(ctx, logv1.Jobs_Release_FullMethodName, release, resp)
	case isRetry && needsJobs:
		retry := &logv1.RetryRequest{Topic: x.topic, Queue: x.name(), Receipts: req.GetReceipts(), DelayMs: delay, Reason: req.GetReason()}
		return x.backend.call(ctx, logv1.Jobs_Retry_FullMethodName, retry, resp)
	}
	return x.backend.call(ctx, logv1.Topics_Ack_FullMethodName, req, resp)
}

func (queueHandler) set(ctx context.Context, x *exchange) error {
	p := &x.params
	// Neither a PATCH nor If-Match may bring back a deleted queue, which would run all jobs again.
	create := x.r.Method == http.MethodPut && x.r.Header["If-Match"] == nil
	req := &logv1.SetQueueRequest{Topic: x.topic, Queue: x.name(), Create: create, Offset: p.number("offset"), Settings: &logv1.QueueSettings{
		LeaseMs: p.millis("lease"), MaxAttempts: p.count("max_attempts"), MaxInFlight: p.count("max_in_flight"), ByKey: p.flag("by_key"), Paused: p.flag("paused"),
		BackoffMs: p.longMillis("backoff"), MaxBackoffMs: p.longMillis("max_backoff"), MaxBlocked: p.count("max_blocked"), DeadAgeMs: p.longMillis("dead_age"),
		RateLimit:    param(p, "rate_limit", apiconf.RateLimitSyntax, apiconf.ParseRateLimit),
		RatePeriodMs: param(p, "rate_period", apiconf.RatePeriodSyntax, apiconf.ParseRatePeriod),
		Cron:         textSetting(p, "cron"), CronZone: textSetting(p, "cron_zone"),
		Unique: p.flag("unique"), SkipOverlap: p.flag("skip_overlap"),
		RateBurst: param(p, "rate_burst", apiconf.RateBurstSyntax, apiconf.ParseRateBurst),
	}}
	var resp logv1.Queue
	if err := x.backend.call(ctx, logv1.Topics_SetQueue_FullMethodName, req, &resp); err != nil {
		return err
	}
	return x.respond(http.StatusOK, queueToJSON(&resp))
}

// textSetting returns a parameter that the leader checks, or nil if it is absent. An empty one clears the setting.
func textSetting(p *params, name string) *string {
	if !p.Has(name) {
		return nil
	}
	return new(strings.ToValidUTF8(p.Get(name), "\uFFFD")) // protobuf refuses other strings
}

func (queueHandler) delete(ctx context.Context, x *exchange) error {
	return callNoContent(ctx, x, logv1.Topics_DeleteQueue_FullMethodName, &logv1.DeleteQueueRequest{Topic: x.topic, Queue: x.name()})
}
