package jobbatch

import (
	"fmt"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
)

// ErrTwoKindsOfID refuses a request id for a call whose jobs have their own.
var ErrTwoKindsOfID = apierr.Invalid{
	Field: "logd-request-id", Why: "jobs with their own request ids are deduplicated one by one; omit the id of the call, and give each job one",
}

// Attempts combines the responses to several attempts of one Jobs.Add. Every attempt carries all jobs.
type Attempts struct {
	// Results has what is known of each job. It is nil until an attempt gets a response.
	Results []*logv1.AddJobResult

	isAnyLost bool // an attempt may have appended jobs without saying so
}

// Note adds the outcome of an attempt with count jobs. It returns err, or else the first error of a job that canRetry accepts.
func (a *Attempts) Note(count int, resp *logv1.AddJobsResponse, err error, canRetry func(error) bool) error {
	if err == nil && len(resp.GetResults()) != count {
		err = fmt.Errorf("the server sent %d results for %d jobs", len(resp.GetResults()), count)
	}
	if err != nil {
		if !apierr.Answered(err) || apierr.ReasonOf(err) == apierr.ReasonOutcomeUnknown {
			a.noteLoss()
		}
		return err
	}
	if a.Results == nil {
		a.Results = make([]*logv1.AddJobResult, count)
	}
	for i, r := range resp.GetResults() {
		before := a.Results[i]
		if before != nil && before.GetError() == nil {
			continue // this attempt takes the job for a duplicate, though the same call has appended it
		}
		a.Results[i] = r
		refusal := Err(r.GetError())
		if refusal == nil {
			continue
		}
		if err == nil && canRetry(refusal) {
			err = refusal
		}
		mayBeAppended := a.isAnyLost || before.GetError().GetReason() == string(apierr.ReasonOutcomeUnknown)
		if mayBeAppended && !provesAbsence(refusal) {
			a.Results[i] = unknown(r)
		}
	}
	return err
}

// noteLoss withdraws the refusals so far, since the lost attempt may have appended their jobs.
func (a *Attempts) noteLoss() {
	a.isAnyLost = true
	for i, r := range a.Results {
		if r.GetError() != nil {
			a.Results[i] = unknown(r)
		}
	}
}

// provesAbsence reports whether the cluster has looked for the job's request id before it refused the job.
func provesAbsence(refusal error) bool {
	reason := apierr.ReasonOf(refusal)
	return reason == apierr.ReasonConflict || reason == apierr.ReasonRequestIDReused
}

// unknown turns a refusal into an unknown outcome.
func unknown(r *logv1.AddJobResult) *logv1.AddJobResult {
	if r.GetError().GetReason() == string(apierr.ReasonOutcomeUnknown) {
		return r
	}
	return &logv1.AddJobResult{Error: ErrorMessage(fmt.Errorf("%w; another attempt was refused: %s", apierr.OutcomeUnknown{}, r.GetError().GetMessage()))}
}
