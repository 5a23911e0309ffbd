package errline_test

import (
	"crypto/x509"
	"fmt"
	"io"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/observe/errline"
)

func TestEachCauseIsNewOnce(t *testing.T) {
	var c errline.Causes
	require.True(t, c.Add(fmt.Errorf("from port 1: %w", io.EOF)))
	require.False(t, c.Add(fmt.Errorf("from port 2: %w", io.EOF)))
	require.True(t, c.Add(errline.Errors{fs.ErrPermission, io.EOF}))
	require.False(t, c.Add(fs.ErrPermission))
	require.True(t, c.Add(x509.CertificateInvalidError{Reason: x509.Expired, Detail: "at noon"}))
	require.False(t, c.Add(x509.CertificateInvalidError{Reason: x509.Expired, Detail: "a second later"}))
	for i := range 20 {
		require.Equal(t, i < 13, c.Add(fmt.Errorf("cause %d", i)), i)
	}
}
