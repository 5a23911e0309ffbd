package produce

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/logd-io/logd/internal/rpc/recorderr"
	"github.com/logd-io/logd/internal/syntax"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/record"
	"github.com/logd-io/logd/pkg/server/internal/call"
)

// Schedule handles Jobs.Schedule.
func (s *Service) Schedule(ctx context.Context, req *call.Frame) (*call.Frame, error) {
	parse := func(by call.Caller, in []byte) (write, error) { return s.parseSchedule(ctx, by, in) }
	r, err := s.commit(ctx, parse, req.In)
	if r.Position > 0 { // also after a conflict, so that the client can read its cause
		s.Progress.SetTrailer(ctx, r.Position)
	}
	if err != nil {
		return nil, err
	}
	return batchResponse(r), nil
}

// parseSchedule parses a ScheduleRequest. Records that are due already become ordinary jobs, which need no rows.
func (s *Service) parseSchedule(ctx context.Context, by call.Caller, in []byte) (write, error) {
	now := s.Clock.Await().Now
	delay, delayErr := record.ParseDelay(in, now)
	parts, err := record.ParseSchedule(in, s.MaxRecordBytes)
	if err := cmp.Or(err, delayErr); err != nil {
		return write{}, recorderr.Refusal("", err)
	}
	w := s.prepareParts(by, parts)
	if err := w.batch.Refusal(0); err != nil || delay == 0 {
		return w, err
	}
	if !s.Replica.View().IsLeader { // its retention periods may be stale
		if err := s.Progress.ConfirmLeader(ctx); err != nil {
			return w, err
		}
	}
	for i := range parts {
		if err := s.checkRetained(parts[i].Topic, delay); err != nil {
			return w, err
		}
		parts[i].Schedule(record.DueAt(now.Add(delay)))
	}
	return w, nil
}

// checkRetained refuses a delay during which a new record of the topic would expire.
func (s *Service) checkRetained(topic string, delay time.Duration) error {
	t, _ := s.Catalog.Find(topic) // a topic that this call creates has the cluster's retention
	age := t.Config.RetainAge
	if !t.Config.HasOwnRetention() {
		age = time.Duration(s.Retention().GetAgeNanos())
	}
	if age > 0 && delay >= age && !t.Config.KeepUnfinished {
		// The job would be acknowledged, and then deleted before any worker could receive it.
		return apierr.Invalid{Field: "due", Why: fmt.Sprintf(
			"the job is due in %s, but topic %q keeps records for only %s; schedule it earlier, or raise the retention period with logd topic set, which also has -keep-unfinished",
			syntax.Duration(delay.Round(time.Second)), topic, syntax.Duration(age))}
	}
	return nil
}
