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
	parts, err := record.ParseSchedule(req.In, s.MaxRecordBytes)
	if err != nil {
		return nil, recorderr.Refusal("", err)
	}
	r, err := s.commitJobs(ctx, parts, nil, len(req.In))
	if err != nil {
		return nil, err
	}
	return batchResponse(r), nil
}

// prepareJobs is prepareParts for parts that may have due times and priorities. A due time that is too far ahead refuses only
// its group. The error is about this node, and not about the parts.
func (s *Service) prepareJobs(ctx context.Context, by call.Caller, parts []record.Part) (w write, err error) {
	if !slices.ContainsFunc(parts, func(p record.Part) bool { return p.When != record.When{} }) {
		return s.prepareParts(by, parts), nil
	}
	now := s.Clock.Await().Now
	delays := make([]time.Duration, len(parts))
	tooFar := make([]error, len(parts))
	for i := range parts {
		p := &parts[i]
		delays[i], tooFar[i] = p.When.DelayFrom(now)
		// A record that is due already becomes an ordinary job. It needs no row, and its time must not pass for a priority.
		p.Due = p.When.Priority.Stored()
		if delays[i] > 0 {
			p.Due = record.DueAt(now.Add(delays[i]))
		}
		p.When = record.When{}
	}
	if slices.Max(delays) > 0 && !s.Replica.View().IsLeader { // its retention periods may be stale
		if err := s.Progress.ConfirmLeader(ctx); err != nil {
			return w, err
		}
	}
	w = s.prepareParts(by, parts)
	for at, group := range record.Groups(parts) {
		for i := at; i < at+len(group) && !parts[i].Refused; i++ {
			if err := cmp.Or(recorderr.ToAPI(tooFar[i]), s.checkRetained(&parts[i], delays[i])); err != nil {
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
	case p.If != nil && p.If.Expect != record.ExpectAbsent:
		// The condition would not see the pinned job, so a second job could meet it too.
		remedy = "its key would expire first, even with -keep-unfinished; " + remedy
	case t.KeepsUnfinished():
		return nil
	case !t.Config.HasOwnRetention():
		if first, _ := s.Catalog.Find(record.BaseTopic(p.Topic)); first.DeletedQueues == "" {
			return nil // the job waits for the topic's first queue
		}
		remedy = "create its queue again, which keeps the job until it is finished"
	default:
		// The job would be acknowledged, and then deleted before any worker could receive it.
		remedy += ", which also has -keep-unfinished"
	}
	return apierr.Invalid{Field: "due", Why: fmt.Sprintf("the job is due in %s, but topic %q keeps records for only %s; %s",
		syntax.Duration(delay.Round(time.Second)), p.Topic, syntax.Duration(age), remedy)}
}
