package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestListenerSettingsForHTTP(t *testing.T) {
	check := func(l Listener) error {
		var v validator
		v.http(l)
		return v.err()
	}
	require.NoError(t, check(Listener{Hosts: []string{"logd.example"}, Origins: []string{"http://[::1]:8080", "https://a.example"}, RequireHeader: "Logd-Client"}))
	for _, origin := range []string{"", "*", "null", "a.example", "https://a.example/", "https://A.example", "https://a.example:443"} {
		require.ErrorContains(t, check(Listener{Origins: []string{origin}}), "listener.origins", origin)
	}
	require.ErrorContains(t, check(Listener{Hosts: []string{"logd.example:8410"}}), "listener.hosts")
	require.ErrorContains(t, check(Listener{RequireHeader: "User-Agent"}), "listener.require_header")
	require.ErrorContains(t, check(Listener{RequireHeader: "Logd-Client: 1"}), "listener.require_header")
	require.ErrorContains(t, check(Listener{HTTP: true, TokenFile: "f"}), "tls block")
	require.ErrorContains(t, check(Listener{TokenFile: "f", TLS: TLS{CAFile: "f"}}), "listener.http")
}
