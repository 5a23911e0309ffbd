package standalone

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/cmd/internal/nodes"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica"
)

func TestADirectoryGivesAnOperatorAccess(t *testing.T) {
	f := newFixture(t, "")
	_, _, err := FindNode(f.data)
	require.ErrorContains(t, err, "not a directory of logd serve or logd dev")
	f.start()
	address, certs, err := FindNode(f.data)
	require.NoError(t, err)
	resp, err := nodes.PlanUpgrade(t.Context(), &cli.Connect{Address: address, Certs: certs, Timeout: timeout})
	require.NoError(t, err)
	require.EqualValues(t, replica.Format, resp.GetPreviousFormat())
}
