package errline_test

import (
	"fmt"
	"io"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/internal/errline"
)

func TestEachCauseIsNewOnce(t *testing.T) {
	var c errline.Causes
	require.True(t, c.Add(fmt.Errorf("from port 1: %w", io.EOF)))
	require.False(t, c.Add(fmt.Errorf("from port 2: %w", io.EOF)))
	require.True(t, c.Add(errline.Errors{fs.ErrPermission, io.EOF}))
	require.False(t, c.Add(fs.ErrPermission))
	for i := range 20 {
		require.Equal(t, i < 14, c.Add(fmt.Errorf("cause %d", i)), i)
	}
}
