package tokens_test

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"

	"github.com/logd-io/logd/internal/proxy/auth/tokens"
	"github.com/logd-io/logd/internal/testutil"
)

func sum(token string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(token))) }

func TestOpenAcceptsCommonEncodingsAndRefusesInvalidLines(t *testing.T) {
	open := func(text string) (*tokens.File, error) {
		path := filepath.Join(t.TempDir(), "tokens")
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
		return tokens.Open(path)
	}
	text := sum("a") + " alice # the shop\n\n " + strings.ToUpper(sum("b")) + "\tbob\n"
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	require.NoError(t, err)
	for _, same := range []string{text, "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n"), strings.ReplaceAll(text, "\n", "\r"), wide} {
		f, err := open(same)
		require.NoError(t, err)
		require.Equal(t, "alice bob", f.Find("a").Principal+" "+f.Find("b").Principal)
		require.Nil(t, f.Find(sum("a")))
	}
	for _, line := range []string{"secret carol", sum("c"), sum("c") + "  -", sum("") + " carol", sum("a") + " carol", sum("c")[2:] + " carol"} {
		_, err := open(text + line)
		require.ErrorContains(t, err, "line 4")
		require.NotContains(t, err.Error(), "secret")
	}
}

func TestChangesAreFollowed(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "tokens")
		writeAndWait := func(text string, d time.Duration) {
			require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
			time.Sleep(d)
			synctest.Wait()
		}
		writeAndWait(sum("a")+" alice\n"+sum("b")+" bob", 0)
		f, err := tokens.Open(path)
		require.NoError(t, err)
		go func() { _ = f.Run(t.Context(), hclog.NewNullLogger()) }()
		alice, bob := f.Find("a"), f.Find("b")
		writeAndWait("", time.Second) // an editor has truncated the file
		writeAndWait("a mistake", time.Minute)
		require.NoError(t, bob.Valid.Err())
		writeAndWait(sum("a")+" alice\n"+sum("b")+" carol", 2*time.Second)
		require.NoError(t, alice.Valid.Err())
		require.Error(t, bob.Valid.Err())
		require.Equal(t, "carol", f.Find("b").Principal)
	})
}
