package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/internal/testutil/admintest"
)

func TestDrain(t *testing.T) {
	drainCalls := make(chan struct{}, 1) // 1: the handler does not block
	a := admintest.Start(t, telemetry.AdminOptions{Drain: func() { drainCalls <- struct{}{} }})
	addr := a.Addr().String()

	require.Equal(t, result{0, "The proxy drains.\n", ""}, logproxy(t, "drain", "-timeout", "0", "-admin", addr))
	<-drainCalls
	require.JSONEq(t, `{"state": "draining"}`, logproxy(t, "drain", "-timeout", "0", "-format", "json", "-admin", addr).stdout)
	<-drainCalls
	got := logproxy(t, "drain", "-timeout", "200ms", "-admin", addr)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "the proxy still drains after 200ms")
	<-drainCalls

	go func() { <-drainCalls; a.Cancel() }() // the command waits for the process to end
	require.Equal(t, result{0, "The proxy has stopped.\n", ""}, logproxy(t, "drain", "-admin", addr))
	a.Wait()

	got = logproxy(t, "drain", "-admin", addr)
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "refused")

	got = logproxy(t, "drain", "-admin", startAdmin(t, telemetry.AdminOptions{}))
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "404")
}
