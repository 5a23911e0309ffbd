package httpdoor_test

import (
	"bufio"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
)

// likeNginx makes a request in HTTP/1.0. It requires that the response has a length, and headers that nginx accepts.
func (s proxyClient) likeNginx(method, path, body string, headers ...string) response {
	s.t.Helper()
	headers = append(headers, fmt.Sprint("Content-Length: ", len(body)))
	raw := readAll(s.t, s.sendRaw(fmt.Sprintf("%s %s HTTP/1.0\r\n%s\r\n\r\n%s", method, path, strings.Join(headers, "\r\n"), body)))
	resp, err := http.ReadResponse(bufio.NewReader(strings.NewReader(raw)), nil)
	require.NoError(s.t, err)
	defer resp.Body.Close()
	a := response{t: s.t, status: resp.StatusCode, header: resp.Header, body: readAll(s.t, resp.Body)}
	require.EqualValues(s.t, len(a.body), resp.ContentLength)
	require.LessOrEqual(s.t, len(raw)-len(a.body), 4096)
	return a
}

// X39: in HTTP/1.0, only its length shows that a body is complete.
func testHTTP10ListsArePages(w fixture) {
	const records = "/v1/topics/pages/records"
	s := w.start()
	values := []string{strings.Repeat("a", 600_000), strings.Repeat("b", 600_000), strings.Repeat(`"`, 600_000), "d", "e"}
	for _, value := range values {
		s.post(records, value).expect(200)
	}
	from := 0
	for _, next := range []int{2, 3, 5, 5} {
		page := s.likeNginx("GET", fmt.Sprint(records, "?from=", from), "")
		require.Equal(w, strconv.Itoa(next), page.header.Get("Logd-Next"))
		require.Equal(w, strings.Join(values[from:next], ""), page.values())
		from = next
	}
	require.Equal(w, "d", s.likeNginx("GET", records+"?from=3&n=1", "").values())
	require.Empty(w, s.likeNginx("GET", records+"?from=6", "").expect(416).header.Get("Logd-Next"))
	require.Equal(w, "5", s.get(records).header.Get("Logd-Next"), "HTTP/1.1 needs no pages")

	s.likeNginx("POST", "/v1/topics/pages/queues/q/receive", "").expect(200, values[0])
	s.likeNginx("POST", "/log.v1.Topics/Consume", "\x1a\x05pages", "Content-Type: application/proto").expect(200, values[0])
	s.likeNginx("POST", "/log.v1.Topics/Consume", `{"topic":"pages"}`, asJSON, "Accept-Encoding: gzip").expect(200)
}

func testHTTP10HeadersFitNginx(w fixture) {
	origin := "https://" + strings.Repeat("subdomain.", 24) + "example"
	s := w.start(func(c *config.Proxy) { c.Listener.Origins = []string{origin} })
	text := func(n int) string { return strings.Repeat("x", n) }
	var many []string
	for i := range 64 {
		many = append(many, fmt.Sprintf("Logd-Header-%030d: v", i))
	}
	for i, tc := range []struct{ headers, omitted []string }{
		{[]string{"Logd-Header-A: " + text(3000)}, nil},
		{[]string{"Logd-Key: " + text(3072)}, nil},
		{many, nil},
		{[]string{"Logd-Header-A: " + text(3073)}, []string{"headers"}},
		{[]string{"Logd-Key: " + text(2000), "Logd-Header-A: " + text(2000)}, []string{"headers"}},
		{[]string{"Logd-Key: " + strings.Repeat("%00", 1025), "Logd-Header-A: a"}, []string{"key"}},
	} {
		topic := fmt.Sprint("/v1/topics/wide", i)
		s.post(topic+"/records", "value", tc.headers...).expect(200)
		require.Empty(w, s.get(topic + "/records/0").expect(200).header["Logd-Omitted"], "HTTP/1.1 has the higher limit")
		require.Equal(w, tc.omitted, s.likeNginx("POST", topic+"/cursors/c/next", "", asValue).expect(200, "value").header["Logd-Omitted"], i)
		s.likeNginx("POST", topic+"/queues/q/receive", "", asValue, "Origin: "+origin).expect(200, "value")
	}
}
