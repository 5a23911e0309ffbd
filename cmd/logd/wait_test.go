package main

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWaitUntilTheNodeIsAVoter(t *testing.T) {
	var requests atomic.Int64
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RequestURI() == "/readyz?voter" && requests.Add(1) <= 3 {
			http.Error(w, "does not vote yet", http.StatusServiceUnavailable)
		}
	}))
	defer node.Close()
	admin := node.Listener.Addr().String()

	require.Equal(t, result{}, logd(t, "", "wait", "-admin", admin, "-timeout", "0"))
	got := logd(t, "", "wait", "-admin", admin, "-timeout", "0", "-voter")
	require.Equal(t, 1, got.code)
	require.Contains(t, got.stderr, "does not vote yet")
	require.Equal(t, result{}, logd(t, "", "wait", "-admin", admin, "-voter"))
	require.EqualValues(t, 4, requests.Load())
}
