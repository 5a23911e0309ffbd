package browser_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/network"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/testutil/issuertest"
	"github.com/logd-io/logd/internal/testutil/suite"
)

// startIssuer serves an issuer with a login page, which sends a person back with a token.
func startIssuer(t *testing.T) *issuertest.Issuer {
	issuer := issuertest.New(t, "")
	mux := http.NewServeMux()
	mux.Handle("/", issuer)
	mux.HandleFunc("GET /interaction/", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `<!doctype html><form method="post"><input name="name"></form>`)
	})
	mux.HandleFunc("POST /interaction/", func(w http.ResponseWriter, r *http.Request) {
		token := issuer.Token(issuertest.Claims{"sub": r.FormValue("name")})
		http.Redirect(w, r, r.FormValue("callback")+"?token="+token, http.StatusSeeOther)
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	issuer.URL = server.URL
	return issuer
}

// startGateway returns the URL of a reverse proxy that acts as oauth2-proxy does. It sends a person without a session to the issuer,
// and adds the session's token to each request.
func startGateway(t *testing.T, issuer *issuertest.Issuer, proxyURL string) string {
	target, err := url.Parse(proxyURL)
	require.NoError(t, err)
	forward := httputil.NewSingleHostReverseProxy(target)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		session, err := r.Cookie("session")
		switch {
		case r.URL.Path == "/callback":
			http.SetCookie(w, &http.Cookie{Name: "session", Value: r.FormValue("token"), HttpOnly: true})
			http.Redirect(w, r, "/ui/", http.StatusSeeOther)
		case err != nil:
			http.Redirect(w, r, issuer.URL+"/interaction/?callback=http://"+r.Host+"/callback", http.StatusFound)
		default:
			r.Header.Set("Authorization", "Bearer "+session.Value)
			forward.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL + "/"
}

// The policy names only the topic, and that covers each partition that the console reads.
func TestSystemConsoleSignsInThroughAnIssuer(t *testing.T) {
	suite.Join(t, "browser")
	t.Parallel()
	b := browser(t)
	c, _ := startShop(t)
	direct := api(homeOf(c))
	direct.call(t, "PUT", "topics/visits?partitions=6&keys=history")
	direct.call(t, "PUT", "topics/visits/queues/greet")
	direct.importOrders(t, "visits", 120)
	all := direct.values(t, "visits")
	issuer := startIssuer(t)
	home := startProxy(t, c, func(l *config.Listener) {
		l.JWT = []config.JWT{{Name: "sso", Issuer: issuer.URL, Audience: issuertest.Audience}}
	})

	t.Run("with a pasted token", func(t *testing.T) {
		p := visit(t, b, home, "topics/visits/records/2:0")
		p.enter("Token", issuer.Token(issuertest.Claims{"sub": "bob"}))
		p.sees("sso:bob", "Record 2:0", direct.values(t, "visits:2")[0])
		p.goTo("topics/orders")
		p.sees("Permission denied")
	})

	t.Run("behind a gateway", func(t *testing.T) {
		p := visit(t, b, startGateway(t, issuer, home)+"ui/", "")
		p.logIn("bob")
		p.waitFor("visits")
		require.False(t, p.has("orders"))
		p.click("visits")
		p.seesValues(reversed(all[70:])...)
		p.click("← Older")
		p.seesValues(reversed(all[20:70])...)

		p.goTo("topics/visits/produce")
		p.fill("Value", "by bob")
		p.enter("Key", "customer-3")
		p.sees("Appended to visits:")
		p.click("customer-3")
		p.seesValues("by bob", "order 114", "order 77", "order 40", "order 3")
		p.goTo("topics/visits/queues/greet")
		p.enter("Key", "customer-3")
		p.seesValues("order 3", "order 40", "order 77", "order 114", "by bob")

		p.goTo("topics/visits?follow=1&text=bob")
		p.seesValues("by bob")
		p.run(command(network.ClearBrowserCookies, cdp.Empty{}))
		p.sees("Your session has ended")
		eval[bool](p.tab, `setTimeout(() => person.control('Reload to sign in again').click()); true`)
		p.logIn("eve")
		p.goTo("topics/visits")
		p.sees("Permission denied")
	})
}
