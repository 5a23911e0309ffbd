package httpdoor

import (
	"testing"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func TestABatchGetsItsOwnToken(t *testing.T) {
	first := &logv1.ConsumeResponse{Record: &logv1.Record{Offset: 4}, Skipped: 2, Done: "t~c~e~5~c"}
	require.Equal(t, "t~c~f~9~4~b", batchToken(first, "t~c~f~9~c"), "it begins after the skipped records, and ends after any hole")
	require.Equal(t, first.GetDone(), batchToken(first, first.GetDone()))
}
