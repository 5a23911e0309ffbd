package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/pkg/tlsconf/tlstest"
)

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
