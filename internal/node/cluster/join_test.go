package cluster

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/logd-io/logd/pkg/apierr"
)

// A node that cannot join reports the leader's reason if it has one, rather than that another node knows
// no leader.
func TestTheMostInformativeJoinRefusalIsPreferred(t *testing.T) {
	refusalOf := func(err interface{ GRPCStatus() *status.Status }) refusal {
		return refusal{"n2", err.GRPCStatus().Err()}
	}
	vague := []refusal{
		refusalOf(apierr.NotLeader{}), {"n2", status.Error(codes.Unavailable, "connection refused")}, {"n2", errors.New("no address")},
	}
	for _, decision := range []refusal{refusalOf(apierr.Invalid{Why: "node1 is in the configuration as another"}), refusalOf(apierr.PermissionDenied{Why: "no join"})} {
		require.True(t, decision.isMoreInformative(refusal{}))
		require.False(t, decision.isMoreInformative(decision), "of two equal refusals, the first is kept")
		for _, v := range vague {
			require.True(t, v.isMoreInformative(refusal{}))
			require.True(t, decision.isMoreInformative(v))
			require.False(t, v.isMoreInformative(decision))
			require.False(t, v.isMoreInformative(vague[0]))
		}
	}
}

// operatorText keeps the other node's message and the context that this node adds. It drops gRPC's prefix, and the
// name of the request's field, which means nothing to an operator.
func TestOperatorText(t *testing.T) {
	invalid := apierr.Invalid{Field: "id", Why: "remove that id first"}.GRPCStatus().Err()
	for want, err := range map[string]error{
		"remove that id first":          errors.Join(invalid, nil),
		"join: remove that id first":    fmt.Errorf("join: %w", invalid),
		"no rule for it":                errors.Join(apierr.PermissionDenied{Why: "no rule for it"}.GRPCStatus().Err(), nil),
		"connection refused":            status.Error(codes.Unavailable, "connection refused"),
		"its address is not known here": errors.New("its address is not known here"),
	} {
		require.Equal(t, want, operatorText(err))
	}
}
