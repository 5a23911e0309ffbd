package httpdoor_test

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/proxy/protocols/console"
	"github.com/logd-io/logd/internal/testutil"
)

func testConsoleIsPublicAndTheDataIsNot(w fixture) {
	file := filepath.Join(w.TempDir(), "tokens")
	testutil.ReplaceFile(w, file, fmt.Sprintf("%x client\n", sha256.Sum256([]byte("good"))))
	s := w.start(enableTLS, func(c *config.Proxy) { c.Listener.TokenFile, c.Listener.RequireHeader = file, "Logd-Client" }).withTLS(w.tls(""))
	for _, path := range []string{"/", "/ui", "/ui/?from=mail"} {
		s.get(path, "Accept: text/html", "Sec-Fetch-Site: cross-site").expect(200, `data-header="Logd-Client"`)
	}

	names, reference := []string{""}, regexp.MustCompile(`(?:src="|href="|from '\./)(\w[^"']*)`)
	for i := 0; i < len(names); i++ {
		got := s.get("/ui/" + names[i]).expect(200)
		require.NotEmpty(w, got.body, names[i])
		require.Contains(w, got.header.Get("Content-Security-Policy"), "default-src 'none'; script-src 'self';")
		s.get("/ui/"+names[i], "If-None-Match: "+got.header.Get("ETag")).expect(304)
		for _, m := range reference.FindAllStringSubmatch(got.body, -1) {
			if !slices.Contains(names, m[1]) {
				names = append(names, m[1])
			}
		}
	}
	require.Len(w, console.Files(""), len(names), "the page uses every file")

	s.get("/ui/", "Host: rebound.example").expect(403)
	s.post("/ui/", "x", "Logd-Client: 1").expect(401)
	for _, path := range []string{"/ui/missing.js", "/ui//", "/ui/../v1/topics", "/v1/health"} {
		s.get(path, "Logd-Client: 1").expect(401)
	}
	s.get("/v1/health", "Logd-Client: 1", "Authorization: Bearer good").expect(200, `"write":{"ok":true`, `"read":{"ok":true`, `"principal":"client"`, `"nodes":[{"name":`)

	s = w.start(func(c *config.Proxy) { c.Listener.DisableConsole = true })
	s.get("/ui/").expect(404)
	s.get("/ui/app.js").expect(404)
	s.get("/", "Accept: text/html").expect(200, "Read one value")
}
