package caller_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/proxy/auth/caller"
	"github.com/logd-io/logd/internal/proxy/auth/tokens"
	"github.com/logd-io/logd/internal/testutil"
)

// openCall is a call that counts how often it was told to end.
type openCall struct {
	ctx              context.Context
	expired, revoked atomic.Int32
}

func TestExpiryIsNoRevocation(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "tokens")
		testutil.ReplaceFile(t, path, "")
		file, err := tokens.Open(path)
		require.NoError(t, err)
		write := func(text string) {
			testutil.ReplaceFile(t, path, text)
			apply, err := file.Prepare()
			require.NoError(t, err)
			apply()
			synctest.Wait()
		}
		line := fmt.Sprintf("%x alice ", sha256.Sum256([]byte("a")))
		in := func(d time.Duration) string { return time.Now().Add(d).Format(time.RFC3339) }
		conn := caller.Listener{IsAuthenticated: true, Tokens: file}.NewConn("", keepAll)
		begin := func() *openCall {
			c := &openCall{ctx: identify(t, conn, "a").NewContext(t.Context())}
			t.Cleanup(caller.OnExpiry(c.ctx, func() { c.expired.Add(1) }))
			caller.OnRevoke(c.ctx, func() { c.revoked.Add(1) })
			return c
		}

		write(line)
		unlimited := begin()
		require.Empty(t, file.Expiries())
		write(line + in(time.Hour))
		require.True(t, caller.HasExpired(unlimited.ctx), "the call would never learn of the new expiry")
		require.EqualValues(t, 1, unlimited.expired.Load())

		limited := begin()
		write(line + in(2*time.Hour))
		require.WithinDuration(t, time.Now().Add(2*time.Hour), file.Expiries()["alice"], 0)
		require.False(t, caller.HasExpired(limited.ctx))
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		require.True(t, caller.HasExpired(limited.ctx))
		require.EqualValues(t, 1, limited.expired.Load())
		_, err = conn.Identify("a")
		require.ErrorContains(t, err, "has expired at")
		_, err = caller.Principal(limited.ctx)
		require.NoError(t, err, "a call in flight may finish")
		require.Zero(t, limited.revoked.Load()+unlimited.revoked.Load())

		write("")
		require.EqualValues(t, 2, limited.revoked.Load()+unlimited.revoked.Load())
	})
}
