package browser_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
)

// freezableBody delivers nothing while its lock is held, like a process that has been stopped.
type freezableBody struct {
	io.ReadCloser
	frozen *sync.RWMutex
}

func (b freezableBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.frozen.RLock()
	defer b.frozen.RUnlock()
	return n, err
}

func TestSystemPageShowsThatTheProcessIsFrozen(t *testing.T) {
	suite.Join(t, "browser")
	t.Parallel()
	c, _ := startShop(t)
	var frozen sync.RWMutex
	relay := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: c.ProxyAdmin()})
	relay.ModifyResponse = func(resp *http.Response) error {
		resp.Body = freezableBody{resp.Body, &frozen}
		return nil
	}
	server := httptest.NewServer(relay)
	t.Cleanup(server.Close)
	tb := open(t, browser(t), server.URL+"/")
	const (
		isLive = `document.getElementById('link').textContent.startsWith('Live')`
		colour = `getComputedStyle(document.querySelector('.answer.good .text')).color`
	)
	tb.until("live", isLive)
	require.Contains(t, eval[string](tb, `document.getElementById('tail-note').textContent`), "of the topic default")
	green := eval[string](tb, colour)

	func() {
		frozen.Lock()
		defer frozen.Unlock()
		tb.until("the warning", `document.getElementById('link').textContent.startsWith('The process does not respond; this is from')`)
		require.NotEqual(t, green, eval[string](tb, colour))
	}()
	tb.until("live again", isLive)
	tb.requireNoProblems()
}
