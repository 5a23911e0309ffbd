package main

import (
	"fmt"
	"io"

	"github.com/logd-io/logd/internal/cli"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/record"
)

// The types for -format json.
type (
	queueJSON struct {
		consumerJSON
		FirstOpen uint64 `json:"first_open_offset"`
		lagJSON
		InFlight    uint32  `json:"in_flight"`
		Waiting     uint32  `json:"waiting"`
		Dead        uint64  `json:"dead"`
		Skipped     uint64  `json:"skipped"`
		Lease       float64 `json:"lease_seconds"`
		MaxAttempts uint32  `json:"max_attempts"`
		MaxInFlight uint32  `json:"max_in_flight"`
		ByKey       bool    `json:"by_key"`
		Paused      bool    `json:"paused"`
	}
	redriveResult struct {
		consumerJSON
		Sent uint64 `json:"sent"`
	}
)

func newQueueJSON(q *logv1.Queue) queueJSON {
	s := q.GetSettings()
	return queueJSON{
		consumerJSON: consumerJSON{q.GetTopic(), q.GetName()}, FirstOpen: q.GetFirstOpen(), lagJSON: newLagJSON(q.GetLag(), q.GetLagMs()),
		InFlight: q.GetInFlight(), Waiting: q.GetWaiting(), Dead: q.GetDead(), Skipped: q.GetSkipped(),
		Lease: float64(s.GetLeaseMs()) / 1000, MaxAttempts: s.GetMaxAttempts(), MaxInFlight: s.GetMaxInFlight(), ByKey: s.GetByKey(), Paused: s.GetPaused(),
	}
}

func writeQueues(w io.Writer, format cli.Format, queues []*logv1.Queue) error {
	header := []string{"TOPIC", "QUEUE", "LAG", "OLDEST", "IN FLIGHT", "WAITING", "DEAD", "PAUSED"}
	return cli.WriteList(w, format, queues, newQueueJSON, header, func(s queueJSON) []any {
		return []any{s.Topic, s.Name, s.Lag, s.oldest(), s.InFlight, s.Waiting, s.Dead, s.Paused}
	})
}

func writeQueue(w io.Writer, format cli.Format, title string, q *logv1.Queue) error {
	s := newQueueJSON(q)
	if format == cli.JSON {
		return cli.WriteJSON(w, s)
	}
	return cli.WriteFacts(w, title, []cli.Fact{
		{Name: "Lag", Value: fmt.Sprintf("%d, from offset %d on", s.Lag, s.FirstOpen)},
		{Name: "Oldest", Value: s.oldest()},
		{Name: "In Flight", Value: fmt.Sprintf("%d of at most %d", s.InFlight, s.MaxInFlight)},
		{Name: "Waiting Workers", Value: fmt.Sprint(s.Waiting)},
		{Name: "Dead Letters", Value: fmt.Sprintf("%d so far, in topic %s", s.Dead, s.Topic+record.DeadSuffix)},
		{Name: "Lost to Retention", Value: fmt.Sprint(s.Skipped)},
		{Name: "Lease", Value: ageText(s.Lease)},
		{Name: "Max Attempts", Value: fmt.Sprint(s.MaxAttempts)},
		{Name: "By Key", Value: fmt.Sprint(s.ByKey)},
		{Name: "Paused", Value: fmt.Sprint(s.Paused)},
	})
}
