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

	require.Empty(t, out.String())
	log.Named("raft").Warn("the disk is slow")
	require.Contains(t, out.String(), "the disk is slow")
}
