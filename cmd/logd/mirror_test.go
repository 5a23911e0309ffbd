package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/mirror"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestAMirrorsStatusNamesUncheckedTopics(t *testing.T) {
	s := &mirror.Status{State: "promoted", SourceAnswers: true, SourceSealed: true, Unchecked: []string{"orders"}}
	var text, json strings.Builder
	require.NoError(t, writeMirror(&text, cli.Table, s))
	require.Contains(t, text.String(), "Unchecked: orders")
	require.Contains(t, text.String(), "may have other records")
	require.NoError(t, writeMirror(&json, cli.JSON, s))
	require.Regexp(t, `"unchecked_topics":\s*\[\s*"orders"`, json.String())
}

// skipOnTerminal skips one gap of the topic orders, and confirms if it is asked.
func skipOnTerminal(t *testing.T, format cli.Format, yes bool) (stdout, stderr string) {
	t.Helper()
	var out, errs strings.Builder
	env := cli.Env{Stdin: strings.NewReader("skip\n"), Stdout: &out, Stderr: &errs, Interactive: true}
	gaps := []mirror.SkipResult{{Topic: "orders", From: 3, To: 7}}
	require.NoError(t, skipGaps(env, format, yes, func(approve gapApproval) ([]mirror.SkipResult, error) { return gaps, approve(gaps) }))
	return out.String(), errs.String()
}

func TestMirrorSkipListsEachGapOnce(t *testing.T) {
	for _, yes := range []bool{false, true} {
		stdout, stderr := skipOnTerminal(t, cli.Table, yes)
		require.Equal(t, 1, strings.Count(stdout+stderr, "skips the offsets 3 to 6"), stdout)
	}
}

func TestMirrorSkipAsksBesideTheJSON(t *testing.T) {
	stdout, stderr := skipOnTerminal(t, cli.JSON, false)
	want, _ := skipOnTerminal(t, cli.JSON, true)
	require.JSONEq(t, want, stdout)
	require.Regexp(t, `(?s)skips the offsets 3 to 6.*Type skip to continue`, stderr)
}

func TestValidateChecksAMirror(t *testing.T) {
	ca := tlstest.NewCA(t, "test")
	admin, user := ca.Files(t, tlsconf.RoleAdmin, "admin"), ca.Files(t, tlsconf.RoleClient, "user")
	text := fmt.Sprintf(`mirror {
  from {
    addresses = ["a1:8400"]
    tls {
      ca_file   = %q
      cert_file = %q
      key_file  = %q
    }
  }
  to { addresses = ["b1:8400"] }
  topics = ["orders.*"]
}
`, admin.CA, admin.Cert, admin.Key)
	file := filepath.Join(t.TempDir(), "mirror.hcl")
	environ := []string{"LOGD_CACERT=" + admin.CA, "LOGD_CERT=" + admin.Cert, "LOGD_KEY=" + admin.Key, "LOGD_MIRROR_RAET=1MiB"}
	validate := func(code int, text string, flags ...string) string {
		t.Helper()
		require.NoError(t, os.WriteFile(file, []byte(text), 0o600))
		got := logdIn(t, environ, "", append([]string{"validate", file}, flags...)...)
		require.Equal(t, code, got.code, got.stderr)
		return got.stdout + got.stderr
	}
	for _, encode := range editorEncodings {
		require.Contains(t, validate(0, encode(t, text)), "Did you mean LOGD_MIRROR_RATE?")
	}
	require.Regexp(t, `mirror.topics +\["orders.\*"\] +\S+:11`, validate(0, text, "-show"))

	asUser := strings.NewReplacer(admin.Cert, user.Cert, admin.Key, user.Key).Replace(text)
	require.Contains(t, validate(1, asUser, "-format", "json"), "role admin is needed")
	validate(0, asUser, "-no-files")
	require.Contains(t, validate(1, strings.Replace(text, "orders.*", "orders?", 1), "-no-files"), "mirror.topics")
	require.Contains(t, validate(1, strings.Replace(text, `"b1:8400"`, "", 1), "-no-files"), "mirror.to.addresses")

	nodeFile, _ := writeNodeConfig(t, tlsconf.RoleStorage)
	require.Contains(t, validate(1, text, nodeFile), "This is a configuration of a mirror", "validate refuses a mirror's file among a node's files")
	require.Contains(t, logd(t, "", "mirror", "status", "-config", nodeFile).stderr, "It is for logd validate and logd agent")
}
