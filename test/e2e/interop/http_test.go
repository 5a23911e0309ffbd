package interop_test

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
)

// This checks the section "HTTP behind nginx" of docs/sidecar/reverse-proxies.md.
func TestSystemHTTPBehindNginx(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	proxy := startProxy(t)
	topicBehind := func(settings string) string {
		return startFront(t, "nginx", "server { listen 127.0.0.1:9410; "+settings+" location / { proxy_pass http://127.0.0.1:8410; } }", proxy.Addr) + "/v1/topics/t"
	}
	curl := func(args ...string) string {
		return testutil.Output(t, exec.Command("curl", append([]string{"-sSfi", "--noproxy", "*"}, args...)...))
	}
	plain := topicBehind("")
	tuned := topicBehind("ignore_invalid_headers off; proxy_http_version 1.1; proxy_buffer_size 32k; proxy_buffers 8 32k;")

	token := strings.Repeat("x", 7000)
	for _, topic := range []string{plain, tuned} {
		curl(topic+"/records", "-d", "v", "-H", "Logd-Header-Token: "+token, "-H", "Logd-Header-a_b: underscore", "-H", "Logd-Header-a.b: dotted")
	}
	require.Contains(t, curl(plain+"/cursors/c/next", "-X", "POST", "-H", "Accept: application/octet-stream"), "Logd-Omitted: headers")
	require.Contains(t, curl(tuned+"/records/0"), token)
	require.NotRegexp(t, "underscore|dotted", curl(plain+"/records?n=1"))
	require.Regexp(t, "dotted.*underscore", curl(plain+"/records?from=1"))

	for range 12 {
		curl(plain+"/records", "-d", strings.Repeat("x", 100_000))
	}
	header, page, _ := strings.Cut(curl(plain+"/records"), "\r\n\r\n")
	require.Contains(t, header, fmt.Sprint("Content-Length: ", len(page)))
	require.Contains(t, header, "Logd-Next: 13")
	require.Equal(t, 13, strings.Count(page, "\n"))
}
