package browser_test

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/identity/provider"
)

// logIn answers the issuer's login page, once the tab has arrived there, and waits for the console.
func (p person) logIn(name string) {
	p.t.Helper()
	awaitURL := func(part string) {
		testutil.Eventually(p.t, testTimeout, func() error {
			ctx, cancel := context.WithTimeout(p.tab, testTimeout)
			defer cancel()
			// It fails while the tab changes pages.
			at, err := chromedp.Run(ctx, chromedp.Evaluate[string](`document.readyState === 'complete' ? location.href + ' ' + document.body.innerText : ''`))
			if err == nil && !strings.Contains(at, part) {
				return fmt.Errorf("the tab is at %s", at)
			}
			return err
		})
	}
	awaitURL("/interaction/")
	eval[bool](p.tab, fmt.Sprintf(`document.forms[0].elements.name.value = %q; setTimeout(() => document.forms[0].submit()); true`, name))
	awaitURL("/ui/")
}

//docs:run docs/ops/identity.md console
func TestIdentityConsoleBehindOAuth2Proxy(t *testing.T) {
	suite.Join(t, "identity")
	const root = "../../.."
	const lifetime = 15 * time.Second
	programs := filepath.Join(provider.Tools(t), "conda", "bin")
	b := browser(t)
	front, back := testutil.UnusedAddr(t), testutil.UnusedAddr(t)
	home := "http://" + front + "/"
	issuer := provider.Start(t, lifetime, home+"oauth2/callback")

	policy := "p, node1, *, join\n" + issuer.Block(t, root, "csv issuer", "gateway", "proxy") + "p, sso:billing:*, orders, produce\n"
	conf := issuer.Block(t, root, "hcl issuer") + fmt.Sprintf("acl {\nmodel = %q\npolicy = %q\n}\nports { admin = 0 }\ntopic \"orders\" {}\ntopic \"salaries\" {}\n",
		provider.File(t, provider.Model), provider.File(t, policy))
	provider.Run(t, filepath.Join(root, "bin", "logd"), "serve", "-data-dir", t.TempDir(), "-listen", back, "-plaintext", "-config", provider.File(t, conf))
	provider.Await(t, "http://"+back)
	script := issuer.Block(t, root, "sh console",
		"https://console.example.net/", home, "127.0.0.1:4180", front, "https://logd.example.net:8410", "http://"+back,
		"--cookie-refresh 1m", "--cookie-refresh 5s --cookie-secure=false", " oauth2-proxy ", " exec "+programs+"/oauth2-proxy ")
	provider.Run(t, "bash", "-c", script)
	provider.Await(t, home+"ping")

	p := visit(t, b, home+"ui/", "")
	p.logIn("ann")
	p.waitFor("orders")
	require.False(t, p.has("salaries"))
	p.until("the principal", `document.getElementById('user').innerText.includes('sso:billing:ann@example.org')`)
	p.goTo("topics/orders/produce")
	p.fill("Value", "from the console")
	p.click("Produce")
	p.goTo("topics/orders")
	p.sees("from the console")

	// The session outlasts its first ID token, which is older than this token.
	later := issuer.Token(t, "")
	testutil.Eventually(t, testTimeout, func() error {
		if page := testutil.Get(t.Context(), t, "http://"+back+"/v1/topics", "Authorization", "Bearer "+later); page.Code != http.StatusUnauthorized {
			return fmt.Errorf("the token still gets the status %d", page.Code)
		}
		return nil
	})
	p.goTo("topics/orders/records/0")
	p.sees("Record 0", "from the console")

	p.run(command(network.ClearBrowserCookies, cdp.Empty{}))
	p.sees("Your session has ended")
	eval[bool](p.tab, `setTimeout(() => person.control('Reload to sign in again').click()); true`)
	p.logIn("eve")
	p.sees("has none of the teams")
	require.False(t, p.has("orders"))
}
