package call

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/leader/dispatch"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
)

// requireStatus compares the code, the message, the reason and the metadata that a caller gets for err.
func requireStatus(t *testing.T, want, err error) {
	t.Helper()
	e := Errors{Address: func(id string) string { return id + ":8400" }, Logger: hclog.NewNullLogger()}
	wantInfo, _ := apierr.From(want)
	gotInfo, _ := apierr.From(e.Status("method", err))
	require.Equal(t, wantInfo, gotInfo, "%v", err)
}

// provenRefusals prove that a submitted batch was not appended. The values are what their callers get.
var provenRefusals = map[error]error{
	&replica.NotLeaderError{LeaderID: "n2", Term: 3}: apierr.NotLeader{Leader: "n2", Address: "n2:8400", Term: 3},
	&record.InvalidError{Field: "topic", Why: "why"}: apierr.Invalid{Field: "topic", Why: "why"},
	apierr.Draining{}:                          apierr.Draining{},
	apierr.Overloaded{RetryAfter: time.Second}: apierr.Overloaded{RetryAfter: time.Second},
	apierr.SequenceGap{Want: 4, Got: 9}:        apierr.SequenceGap{Want: 4, Got: 9},
	apierr.Fenced{Epoch: 8}:                    apierr.Fenced{Epoch: 8},
	apierr.UnknownProducer{}:                   apierr.UnknownProducer{},
}

// otherErrors prove nothing about a submitted batch, although most of them would reach a caller as refusals.
var otherErrors = []error{
	errors.New("anything"), context.Canceled, replica.ErrClosed, commitlog.ErrClosed, &pack.BucketError{},
	&replica.DiskLowError{}, &replica.EmptyLogError{}, &replica.FatalError{Err: errors.New("fsync")},
	&replica.TopicError{Verdict: machine.Conflict}, &dispatch.RefusedError{Verdict: machine.AlreadyDone},
	apierr.NotSent{}, apierr.Behind{}, apierr.KeyConflict{}, apierr.RequestIDReused{}, apierr.Invalid{},
}

func TestNoRefusalReplacesAnUnknownOutcome(t *testing.T) {
	refusals := otherErrors
	for refusal := range provenRefusals {
		refusals = append(refusals, refusal)
	}
	for _, unknown := range []error{apierr.OutcomeUnknown{}, apierr.OutcomeUnknown{Topic: "orders", Offset: 7}} {
		requireStatus(t, unknown, OutcomeError(unknown))
		for _, refusal := range refusals {
			for _, both := range []error{fmt.Errorf("%w: %w", unknown, refusal), fmt.Errorf("%w: %w", refusal, unknown)} {
				requireStatus(t, unknown, both)
				requireStatus(t, unknown, OutcomeError(both))
			}
		}
	}
}

func TestTheOutcomeOfASubmittedBatchIsUnknownWithoutProof(t *testing.T) {
	for refusal, want := range provenRefusals {
		requireStatus(t, want, OutcomeError(refusal))
	}
	for _, err := range otherErrors {
		requireStatus(t, apierr.OutcomeUnknown{}, OutcomeError(err))
	}
}

func TestACallerDoesNotSeeTheOperationThatWasDraining(t *testing.T) {
	requireStatus(t, apierr.Draining{}, fmt.Errorf("remove n2: %w", apierr.Draining{}))
}
