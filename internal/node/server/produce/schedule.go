package produce

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recorderr"
	"github.com/logd-io/logd/pkg/apierr"
)

// Schedule handles Jobs.Schedule.
func (s *Service) Schedule(ctx context.Context, req *call.Frame) (*call.Frame, error) {
	now := s.Clock.Await().Now
	delay, delayErr := record.ParseDelay(req.In, now)
	parts, err := record.ParseSchedule(req.In, s.MaxRecordBytes)
	if err := cmp.Or(err, delayErr); err != nil {
		return nil, recorderr.Refusal("", err)
	}
	jobs := slices.Repeat([]record.JobOptions{{When: record.When{Delay: delay}}}, len(parts))
	r, err := s.commitJobs(ctx, parts, jobs, now, len(req.In))
	if err != nil {
		return nil, err
	}
	return batchResponse(r), nil
}

// prepareJobs is prepareParts for parts with due times and priorities.
func (s *Service) prepareJobs(ctx context.Context, parts []record.Part, jobs []record.JobOptions, now time.Time) (w write, err error) {
	delays := make([]time.Duration, len(parts))
	for i, job := range jobs {
		delays[i] = job.Delay
		if job.At != 0 {
			delays[i], err = record.DelayUntil(job.At, now)
			if err != nil {
				return w, recorderr.ToAPI(err)
			}
		}
		// A record that is due already becomes an ordinary job. It needs no row, and its time must not pass for a priority.
		parts[i].Due = job.Priority.Stored()
		if delays[i] > 0 {
			parts[i].Due = record.DueAt(now.Add(delays[i]))
		}
	}
	w = s.prepareParts(call.CallerOf(ctx), parts)
	for at, group := range record.Groups(parts) {
		for i := at; i < at+len(group); i++ {
			if parts[i].Refused || delays[i] == 0 {
				continue
			}
			if !s.Replica.View().IsLeader { // its retention periods may be stale
				if err := s.Progress.ConfirmLeader(ctx); err != nil {
					return w, err
				}
			}
			if err := s.checkRetained(&parts[i], delays[i]); err != nil {
				w.batch.Refuse(at, len(group), err)
			}
		}
	}
	return w, nil
}

// checkRetained refuses a delay during which the part's records, or the key of its condition, would expire.
func (s *Service) checkRetained(p *record.Part, delay time.Duration) error {
	t, _ := s.Catalog.Find(p.Topic) // a topic that this call creates has the cluster's retention
	age := t.Config.RetainAge
	if !t.Config.HasOwnRetention() {
		age = time.Duration(s.Retention().GetAgeNanos())
	}
	remedy := "schedule it earlier, or raise the retention period with logd topic set"
	switch {
	case age <= 0 || delay < age:
		return nil
	case p.If != nil:
		// Even a pinned job loses its key, and a second job could then meet the same condition.
		remedy = "its key would expire first, even with -keep-unfinished; " + remedy
	case t.Config.KeepUnfinished:
		return nil
	default:
		// The job would be acknowledged, and then deleted before any worker could receive it.
		remedy += ", which also has -keep-unfinished"
	}
	return apierr.Invalid{Field: "due", Why: fmt.Sprintf("the job is due in %s, but topic %q keeps records for only %s; %s",
		syntax.Duration(delay.Round(time.Second)), p.Topic, syntax.Duration(age), remedy)}
}
