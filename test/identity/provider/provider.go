// Package provider runs npm's oidc-provider for the tests of make test-identity, and reads the page that they follow.
package provider

import (
	"encoding/json"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/test/harness"
)

// Secret is that of both clients.
const Secret = "0123456789abcdef"

// timeout only ends a wait that hangs.
const timeout = 2 * time.Minute

// Tools returns the folder into which make test-identity installs its programs. Outside that target, it skips the test.
func Tools(t *testing.T) string {
	t.Helper()
	folder := os.Getenv("LOGD_TEST_IDENTITY_TOOLS")
	if folder == "" {
		t.Skip("make test-identity runs this test")
	}
	return folder
}

// Provider is a running issuer. After Kill and Start, it has another key.
type Provider struct {
	*harness.Process
	URL string
}

// Start runs an issuer until the test ends. redirect is the URL to which it sends people after their login.
func Start(t *testing.T, lifetime time.Duration, redirect string) *Provider {
	t.Helper()
	p := &Provider{URL: "http://" + testutil.UnusedAddr(t)}
	script := filepath.Join(Tools(t), "provider", "provider.mjs")
	p.Process = Run(t, "node", script, p.URL, Secret, strconv.Itoa(int(lifetime.Seconds())), redirect)
	Await(t, p.URL+"/jwks")
	return p
}

// Run starts a program, and kills it at the end of the test.
func Run(t *testing.T, path string, args ...string) *harness.Process {
	t.Helper()
	p := &harness.Process{Name: filepath.Base(path), Path: path, Args: args, Log: filepath.Join(t.TempDir(), "log")}
	require.NoError(t, p.Start())
	t.Cleanup(func() {
		_ = p.Kill() // it may have ended
		if t.Failed() {
			t.Logf("the end of the log of %s:\n%s", p.Name, p.Tail(30))
		}
	})
	return p
}

// Await waits until a server responds at the URL.
func Await(t *testing.T, at string) {
	t.Helper()
	testutil.Eventually(t, timeout, func() error {
		_, err := testutil.Fetch(t.Context(), testutil.OneShot(), at)
		return err
	})
}

// Token returns a new token of the client shop. audience replaces logd-prod, unless it is empty.
func (p *Provider) Token(t *testing.T, audience string) string {
	t.Helper()
	form := url.Values{"grant_type": {"client_credentials"}}
	if audience != "" {
		form.Set("resource", "urn:"+audience)
	}
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, p.URL+"/token", strings.NewReader(form.Encode()))
	require.NoError(t, err)
	req.SetBasicAuth("shop", Secret)
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	resp, err := testutil.OneShot().Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	var got struct {
		Token string `json:"access_token"`
		Error string `json:"error_description"`
	}
	require.NoError(t, json.NewDecoder(resp.Body).Decode(&got))
	require.NotEmpty(t, got.Token, got.Error)
	return got.Token
}

// Blocks returns the fenced blocks of docs/ops/identity.md that have the info text, such as "hcl issuer". root is the
// path of the repository. changes are pairs of a text and its replacement.
func Blocks(t *testing.T, root, info string, changes ...string) (blocks []string) {
	t.Helper()
	page := testutil.ReadFile(t, filepath.Join(root, "docs", "ops", "identity.md"))
	for _, match := range regexp.MustCompile("(?s)```"+regexp.QuoteMeta(info)+"\n(.*?)```").FindAllStringSubmatch(page, -1) {
		blocks = append(blocks, strings.NewReplacer(changes...).Replace(match[1]))
	}
	require.NotEmpty(t, blocks, "the page has no block %q", info)
	return blocks
}

// Block is Blocks for the only block of that kind, with the URL of p in place of the page's.
func (p *Provider) Block(t *testing.T, root, info string, changes ...string) string {
	t.Helper()
	return Blocks(t, root, info, append(changes, "https://id.example.org", p.URL, "<secret>", Secret, "$SECRET", Secret)...)[0]
}

// Model is the model of logd init, in which a rule's subject may end with a star.
const Model = `[request_definition]
r = sub, obj, act
[policy_definition]
p = sub, obj, act
[role_definition]
g = _, _
[policy_effect]
e = some(where (p.eft == allow))
[matchers]
m = (g(r.sub, p.sub) || keyMatch(r.sub, p.sub)) && keyMatch(r.obj, p.obj) && r.act == p.act
`

// File returns the path of a new file with that text.
func File(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	testutil.ReplaceFile(t, path, text)
	return path
}
