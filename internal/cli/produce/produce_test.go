package produce

import (
	"cmp"
	"context"
	"io"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func TestReadLinesDropsAPartialLineAfterAReadError(t *testing.T) {
	for end, want := range map[error][]string{io.EOF: {"whole", "amount=25"}, syscall.ECONNRESET: {"whole"}} {
		var got []string
		in := Lines(io.MultiReader(strings.NewReader("whole\namount=25"), iotest.ErrReader(end)), nil)
		err := in.each(t.Context(), func(_ context.Context, r *logv1.Record) error {
			got = append(got, string(r.GetValue()))
			return nil
		})
		require.Equal(t, want, got)
		require.ErrorIs(t, cmp.Or(err, io.EOF), end)
	}
}
