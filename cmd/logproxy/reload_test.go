package main

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/process/telemetry"
)

func TestReload(t *testing.T) {
	var changed, warnings []string
	var reloadErr error
	addr := startAdmin(t, telemetry.AdminOptions{Reload: func() (telemetry.ReloadResult, error) {
		return telemetry.ReloadResult{Changed: changed, Warnings: warnings}, reloadErr
	}})
	require.Equal(t, result{0, "Reloaded; no setting has changed.\n", ""}, logproxy(t, "reload", "-admin", addr))
	require.JSONEq(t, `{"reloaded": true, "changed": []}`, logproxy(t, "reload", "-format", "json", "-admin", addr).stdout)

	changed = []string{"limits.produce_rate", "log_level"}
	require.Equal(t, result{0, "Reloaded; changed: limits.produce_rate, log_level.\n", ""}, logproxy(t, "reload", "-admin", addr))
	require.JSONEq(t, `{"reloaded": true, "changed": ["limits.produce_rate", "log_level"]}`, logproxy(t, "reload", "-format", "json", "-admin", addr).stdout)

	changed, warnings = nil, []string{"look out"}
	require.Equal(t, result{0, "Reloaded; no setting has changed.\nWarning: look out\n", ""}, logproxy(t, "reload", "-admin", addr))
	require.JSONEq(t, `{"reloaded": true, "changed": [], "warnings": ["look out"]}`, logproxy(t, "reload", "-format", "json", "-admin", addr).stdout)

	changed, reloadErr = nil, errors.New("a restart is needed for name: undo the change, or restart")
	got := logproxy(t, "reload", "-admin", addr)
	require.Equal(t, 1, got.code)
	require.Empty(t, got.stdout)
	require.Contains(t, got.stderr, "nothing was changed: a restart is needed for name")
	got = logproxy(t, "reload", "-format", "json", "-admin", addr)
	require.Equal(t, 1, got.code)
	require.JSONEq(t, `{"reloaded": false, "changed": [], "error": "a restart is needed for name: undo the change, or restart"}`, got.stdout)

	got = logproxy(t, "reload", "-admin", startAdmin(t, telemetry.AdminOptions{}))
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "404")
	require.Contains(t, got.stderr, "logd dev", "the error explains that logd dev has no configuration to reload")
}
