package main

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli/clitest"
	"github.com/logd-io/logd/internal/process/telemetry"
)

func TestServeMistakesNameTheRemedy(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	for want, args := range map[string][]string{
		`(?s)logd serve -data-dir.*logd init -nodes`: {"agent"},
		`-data-dir is required`:                      {"serve"},
		`(?s)-tls-cert.*-plaintext.*flag\s-listen\)`: {"serve", "-data-dir", dir, "-listen", ":0"},
		`logd serve has not run in`:                  {"serve", "token", "-data-dir", dir, "-rotate"},
		`-grow: logd serve has not run in`:           {"init", "-out", dir, "-grow", dir, "-nodes", "a,b,c"},
		`-grow needs -nodes`:                         {"init", "-out", dir, "-grow", dir},
	} {
		code, _, stderr := clitest.Run(t, "logd", commands(telemetry.Build{}), nil, "", args...)
		require.NotZero(t, code, args)
		require.Regexp(t, want, stderr)
		require.NoDirExists(t, dir)
	}
}
