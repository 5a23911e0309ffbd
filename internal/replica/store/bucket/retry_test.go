package bucket_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/buckettest"
	"github.com/logd-io/logd/internal/testutil"
)

var errSlowDown = bucket.TransientError{Err: errors.New("503 SlowDown")}

func TestRetriesEnd(t *testing.T) {
	refused := bucket.TransientError{Err: &net.OpError{Op: "dial", Err: errors.New("connection refused")}}
	for name, tc := range map[string]struct {
		err         error
		wasReached  bool
		limit, want time.Duration
	}{
		"throttling":           {errSlowDown, false, time.Hour, time.Hour},
		"without waiting":      {errSlowDown, false, 0, 0},
		"a missing permission": {errors.New("403 AccessDenied"), true, time.Hour, 0},
		"a mistyped endpoint":  {refused, false, time.Hour, 15 * time.Second},
		"a stopped store":      {refused, true, time.Hour, time.Hour},
	} {
		testutil.Bubble(t, func(t *testing.T) {
			var warnings []string
			memory, began := buckettest.New("s3://b/p"), time.Now()
			s := bucket.NewRetrying(memory, tc.limit, func(format string, args ...any) { warnings = append(warnings, fmt.Sprintf(format, args...)) })
			if tc.wasReached {
				require.NoError(t, s.Delete(t.Context(), "a"))
			}
			memory.SetFault(func(context.Context, string, string, func() error) error { return tc.err })
			for range 2 { // the second call does not wait again
				require.ErrorIs(t, s.Delete(t.Context(), "a"), tc.err, name)
				require.Equal(t, tc.want, time.Since(began), name)
			}
			require.GreaterOrEqual(t, float64(len(warnings)), tc.want.Minutes(), name)
			require.LessOrEqual(t, float64(len(warnings)), 2*tc.want.Minutes()+0.5, name)
			for _, w := range warnings {
				require.Contains(t, w, tc.err.Error())
			}
		})
	}
}

// cutting is a store whose downloads fail after some bytes.
type cutting struct {
	bucket.Store
	after int64
}

func (c cutting) Get(ctx context.Context, name string, at, size int64) (io.ReadCloser, error) {
	body, err := c.Store.Get(ctx, name, at, size)
	if err != nil {
		return nil, err
	}
	return io.NopCloser(io.MultiReader(io.LimitReader(body, c.after), iotest.ErrReader(errSlowDown))), nil
}

func TestDownloadsAndListingsContinueWhileTheyProgress(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		memory, data := buckettest.New("s3://b/p"), []byte("abcdefghijklmnopqrstuvwxyz")
		for _, name := range data {
			memory.Set(string(name), data)
		}
		memory.CutListings.Store(2)
		s := bucket.NewRetrying(cutting{memory, 3}, time.Second, t.Logf)
		var names, got bytes.Buffer
		for o, err := range s.List(t.Context(), "") {
			require.NoError(t, err)
			names.WriteString(o.Name)
		}
		require.Equal(t, data, names.Bytes())
		require.NoError(t, bucket.CopyTo(t.Context(), s, &got, bucket.Describe("a", data)))
		require.Equal(t, data, got.Bytes())

		s = bucket.NewRetrying(cutting{memory, 0}, time.Minute, t.Logf)
		require.ErrorContains(t, bucket.CopyTo(t.Context(), s, &got, bucket.Describe("a", data)), "gave up after retrying for 1m")
	})
}
