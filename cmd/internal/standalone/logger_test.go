package standalone

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
)

func TestTheLogOmitsRoutineMessagesButKeepsWarnings(t *testing.T) {
	var out strings.Builder
	log := quietLogger{Logger: hclog.New(&hclog.LoggerOptions{Output: &out})}
	log.Named("raft").Info("entering leader state")
	log.Named("replica").Info("topics are enabled: versions without topics cannot read this cluster's data from here on")
	require.Empty(t, out.String())
	log.Named("raft").Warn("the disk is slow")
	require.Contains(t, out.String(), "the disk is slow")
}
