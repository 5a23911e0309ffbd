package e2e_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

// ringKey is a key as `logd keyring list -format json` shows it.
type ringKey struct {
	ID       string `json:"id"`
	Has      int    `json:"members_with_key"`
	Encrypts int    `json:"members_encrypting"`
	Members  int    `json:"members"`
}

// TestGossipKeyRotatesUnderLoad changes the gossip key of a cluster and its proxies with logd keyring. It restarts a
// node and a proxy during the rotation and after it. Clients notice nothing, and no running member is ever considered
// failed.
func TestGossipKeyRotatesUnderLoad(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := startStable(t)
	// The load does not go through the proxy that is restarted.
	second, err := w.AddProxy("")
	require.NoError(t, err)
	oldFile, newFile := filepath.Join(t.TempDir(), "old.key"), filepath.Join(t.TempDir(), "new.key")
	inline := regexp.MustCompile(`(?m)^  key        = "(.+)"$`)
	text := testutil.ReadFile(t, second.Config)
	oldText := inline.FindStringSubmatch(text)[1] + "\n"
	keyFile := filepath.Join(t.TempDir(), "gossip.key")
	testutil.ReplaceFile(t, keyFile, oldText)
	testutil.ReplaceFile(t, second.Config, inline.ReplaceAllString(text, fmt.Sprintf("  key_file = %q", keyFile)))
	require.NoError(t, second.Start())
	require.NoError(t, w.ProxyReady(w.ctx, second))
	testutil.ReplaceFile(t, oldFile, oldText)
	newText := membership.GenerateKey() + "\n"
	testutil.ReplaceFile(t, newFile, newText)
	oldID, newID := keyID(t, oldText), keyID(t, newText)

	tr := w.load()
	tr.more(500)
	awaitKeyring := func(has, encrypting map[string]int, members int) {
		t.Helper()
		w.until("the keyring has the expected keys", func() error {
			for _, k := range w.keyring("list") {
				if k.Members != members || k.Has != has[k.ID] || k.Encrypts != encrypting[k.ID] {
					return fmt.Errorf("%+v", k)
				}
			}
			return nil
		})
	}
	awaitKeyring(map[string]int{oldID: 5}, map[string]int{oldID: 5}, 5)
	restart := func(p *harness.Process) {
		t.Helper()
		require.NoError(t, p.Stop(w.ctx))
		require.NoError(t, p.Start())
		require.NoError(t, w.Ready(w.ctx))
		tr.more(500)
	}

	require.Contains(t, w.keyringRefused("use", newID), "no member has a key")
	w.requireNoGossipFailures(func() { w.keyring("install", newFile) })
	require.Contains(t, w.keyringRefused("remove", oldID), "5 of 5 members encrypt with key "+oldID)

	// The proxy restarts with only the old key, so a switch to the new key would cut it off.
	restart(second.Process)
	awaitKeyring(map[string]int{oldID: 5, newID: 4}, map[string]int{oldID: 5}, 5)
	require.Contains(t, w.keyringRefused("use", newID), "only 4 of 5 members have key "+newID)
	// With both keys in its key file, the proxy has the new key after a restart.
	testutil.ReplaceFile(t, keyFile, oldText+newText)
	restart(second.Process)
	restart(w.follower().Process) // a node keeps its keyring across a restart
	awaitKeyring(map[string]int{oldID: 5, newID: 5}, map[string]int{oldID: 5}, 5)

	w.requireNoGossipFailures(func() {
		w.keyring("use", newID)
		tr.more(500)
		awaitKeyring(map[string]int{oldID: 5, newID: 5}, map[string]int{newID: 5}, 5)
	})
	restart(w.follower().Process)
	restart(second.Process) // the proxy encrypts with the old key again, which the others still accept
	awaitKeyring(map[string]int{oldID: 5, newID: 5}, map[string]int{oldID: 1, newID: 4}, 5)
	require.Contains(t, w.keyringRefused("remove", oldID), "1 of 5 members encrypt with key "+oldID)
	testutil.ReplaceFile(t, keyFile, newText)
	w.requireNoGossipFailures(func() {
		w.keyring("use", newID)
		w.keyring("remove", oldFile)
		tr.more(500)
		awaitKeyring(map[string]int{newID: 5}, map[string]int{newID: 5}, 5)
	})
	restart(w.follower().Process) // the node's configuration has only the old key
	restart(second.Process)
	awaitKeyring(map[string]int{newID: 5}, map[string]int{newID: 5}, 5)
	tr.more(500)
	tr.finish()
	for _, p := range w.Processes() {
		require.NotContains(t, testutil.ReadFile(t, p.Log), strings.TrimSpace(newText), "the log must not contain the key")
	}
	t.Logf("%d records, none failed, the slowest took %s", tr.Acked(), tr.LongestWait())
}

// TestGossipIsEncrypted: neither program starts without a gossip key.
func TestGossipIsEncrypted(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w := prepare(t, nil)
	for program, config := range map[string]string{"logd": w.Nodes[0].Config, "logproxy": w.proxy.Config} {
		text := regexp.MustCompile(`(?m)^ *(gossip_key|key) +=.*$`).ReplaceAllString(testutil.ReadFile(t, config), "")
		bare := filepath.Join(t.TempDir(), "bare.hcl")
		testutil.ReplaceFile(t, bare, text)
		out, err := exec.CommandContext(w.ctx, filepath.Join(bin, program), "agent", "-config", bare).CombinedOutput()
		require.Error(t, err)
		require.Contains(t, string(out), "logd keygen", program)
	}
}

func keyID(t *testing.T, text string) string {
	t.Helper()
	key, err := membership.ParseKey(text)
	require.NoError(t, err)
	return membership.KeyID(key)
}

func (w *world) keyringCommand(args []string) *exec.Cmd {
	f := w.Cert("admin")
	args = append(append([]string{"keyring"}, args...), "-address", w.leader().RPC, "-timeout", "60s",
		"-ca-cert", f.CA, "-cert", f.Cert, "-key", f.Key, "-format", "json")
	return exec.CommandContext(w.ctx, filepath.Join(bin, "logd"), args...)
}

// keyring runs logd keyring, which must succeed.
func (w *world) keyring(args ...string) (keys []ringKey) {
	w.t.Helper()
	out := testutil.Output(w.t, w.keyringCommand(args))
	require.NoError(w.t, json.Unmarshal([]byte(out), &keys))
	return keys
}

// keyringRefused runs logd keyring, which must fail, and returns its standard error.
func (w *world) keyringRefused(args ...string) string {
	w.t.Helper()
	cmd := w.keyringCommand(args)
	var errs bytes.Buffer
	cmd.Stderr = &errs
	err := cmd.Run()
	var exit *exec.ExitError
	require.ErrorAs(w.t, err, &exit)
	require.Equal(w.t, 1, exit.ExitCode())
	return errs.String()
}

// requireNoGossipFailures requires that no member considers another failed while f runs.
func (w *world) requireNoGossipFailures(f func()) {
	w.t.Helper()
	failures := func() (n int) {
		for _, p := range w.Processes() {
			n += strings.Count(testutil.ReadFile(w.t, p.Log), "EventMemberFailed")
		}
		return n
	}
	before := failures()
	f()
	require.Equal(w.t, before, failures())
}
