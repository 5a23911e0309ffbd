package apierr_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/pkg/apierr"
)

func TestWhichErrorsAllowARetry(t *testing.T) {
	future, err := status.New(codes.Unavailable, "newer").WithDetails(&errdetails.ErrorInfo{Reason: "FROM_THE_FUTURE", Domain: apierr.Domain})
	require.NoError(t, err)
	untested := kindsOfErrors(t)
	for _, group := range []struct {
		always, ifIdempotent bool
		errs                 []error
	}{
		{always: true, ifIdempotent: true, errs: []error{
			apierr.NotLeader{}, apierr.Draining{}, apierr.NotSent{}, apierr.NotSent{Why: "tls: bad certificate"},
			apierr.Overloaded{}, apierr.Overloaded{Limit: "produce_rate"}, apierr.Overloaded{IsDiskLow: true},
		}},
		{ifIdempotent: true, errs: []error{
			apierr.OutcomeUnknown{}, apierr.Behind{}, apierr.NotRead{},
			status.Error(codes.Unavailable, "connection refused"), io.ErrUnexpectedEOF,
			status.Error(codes.DeadlineExceeded, ""), context.DeadlineExceeded,
		}},
		{errs: []error{
			apierr.OutcomeUnknown{Topic: "t"}, apierr.PositionUnknown{}, apierr.ResumeFailed{}, apierr.Failed{}, apierr.OtherCluster{},
			apierr.OutOfRange{}, apierr.Invalid{}, apierr.BatchGrowth{}, apierr.RequestIDReused{}, apierr.SequenceGap{}, apierr.Fenced{},
			apierr.UnknownProducer{}, apierr.Conflict{}, apierr.KeyConflict{}, apierr.TopicNotFound{}, apierr.TopicExists{},
			apierr.TopicLimit{}, apierr.Partitioned{}, apierr.AppendOnly{}, apierr.CursorMoved{}, apierr.CursorNotFound{},
			apierr.QueueNotFound{}, apierr.GroupNotFound{}, apierr.AlreadyDone{}, apierr.ConsumerLimit{}, apierr.KeyNotFound{},
			apierr.KeysDisabled{}, apierr.Compacted{}, apierr.TombstonesMissed{}, apierr.JobsLost{}, apierr.ValueErased{},
			apierr.Unauthenticated{}, apierr.PermissionDenied{}, apierr.Precondition{}, apierr.Corrupt{},
			status.Error(codes.Unavailable, "remote error: tls: bad certificate"), status.Error(codes.Unavailable, "x509: unknown authority"),
			status.Error(codes.Canceled, ""), context.Canceled, status.Error(codes.Unimplemented, ""), status.Error(codes.Internal, ""),
			status.Error(codes.ResourceExhausted, "message larger than max"), future.Err(), errors.New("not from a call"), io.EOF,
		}},
	} {
		for _, err := range group.errs {
			delete(untested, reflect.TypeOf(err).Name())
			forms := []error{err, fmt.Errorf("call: %w", err)}
			if _, isStatus := status.FromError(err); isStatus {
				forms = append(forms, overWire(t, err))
			}
			for _, form := range forms {
				require.Equal(t, group.always, apierr.CanRetry(form), "%T: %v", err, form)
				require.Equal(t, group.ifIdempotent, apierr.CanRetryIdempotent(form), "%T: %v", err, form)
			}
			if group.always {
				require.Contains(t, []apierr.Retry{apierr.RetryElsewhere, apierr.RetryLater}, apierr.RetryOf(apierr.ReasonOf(err)), "%v may have had an effect", err)
			}
		}
	}
	require.Empty(t, untested, "add these kinds to the table")
	require.False(t, apierr.CanRetry(nil))
	require.False(t, apierr.CanRetryIdempotent(nil))
}

// kindsOfErrors returns the names of the package's types that are a gRPC status.
func kindsOfErrors(t *testing.T) map[string]bool {
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	method := regexp.MustCompile(`(?m)^func \((?:\w+ )?([A-Z]\w+)\) GRPCStatus\(`)
	kinds := map[string]bool{}
	for _, file := range files {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, match := range method.FindAllSubmatch(source, -1) {
			kinds[string(match[1])] = true
		}
	}
	require.Contains(t, kinds, "NotLeader")
	return kinds
}
