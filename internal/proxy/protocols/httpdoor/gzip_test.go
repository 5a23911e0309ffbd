package httpdoor_test

import (
	"compress/gzip"
	"strings"

	"github.com/stretchr/testify/require"
)

func (w fixture) gzip(text string) string {
	var packed strings.Builder
	z := gzip.NewWriter(&packed)
	_, err := z.Write([]byte(text))
	require.NoError(w, err)
	require.NoError(w, z.Close())
	return packed.String()
}

func testGzipRequests(w fixture) {
	const records, gzipped = "/v1/topics/gunzip/records", "Content-Encoding: gzip"
	s, lines := w.start(), w.gzip(linesOf("b"))
	s.post(records, w.gzip("a"), "Content-Encoding: X-GZIP").expect(200)
	s.post(records, lines+lines, gzipped, asLines).expect(200, `"count":2`)
	for size := range len(lines) {
		s.post(records, lines[:size], gzipped, asLines).expect(400, "incomplete")
	}
	s.post(records, lines[:len(lines)-1]+"x", gzipped).expect(400, "checksum")
	s.post(records, linesOf("x"), gzipped).expect(400, "gzip")
	s.post(records, lines, asLines).expect(400, gzipped)
	s.post(records, w.gzip(lines), gzipped, gzipped).expect(415)
	bomb := strings.Repeat(w.gzip(strings.Repeat("\n", 1<<20)), 100)
	s.post(records, bomb, gzipped).expect(413, "decompressed")
	s.post(records, bomb, gzipped, asLines).expect(413, "decompressed")
	require.Equal(w, "abb", s.get(records).values())
	s.post(records, lines).expect(200)
	require.Equal(w, lines, s.get(records+"/3").body, "without the header, a gzip file is a value")
	s.awaitAdminLine("/metrics", `logproxy_memory_reserved_bytes{use="requests"} 0`)
}

func testGzipResponses(w fixture) {
	const topic = "/v1/topics/gzipped"
	s := w.start()
	s.post(topic+"/records", strings.Repeat("text ", 2000)).expect(200)
	// Without a token, each response would have that of a new reader.
	s.post(topic+"/records", strings.Repeat("more ", 2000)).expect(200)
	next := "/cursors/c/next?done=" + s.post(topic+"/cursors/c/next", "").field("done")
	for path, method := range map[string]string{"/records": "GET", "/records/0": "GET", "/records?time_from=1y": "GET", next: "POST"} {
		want := s.do(method, topic+path, "").expect(200).body
		for accepted, isGzipped := range map[string]bool{
			"gzip": true, "br, GZIP ; q=0.1": true, "*": true, "gzip;q=0, *": false, "gzip;q=0.5, identity": false, "br": false, "gzip;q=x": false,
		} {
			got := s.do(method, topic+path, "", "Accept-Encoding: "+accepted)
			require.Contains(w, got.header["Vary"], "Accept-Encoding")
			require.Equal(w, isGzipped, got.header.Get("Content-Encoding") == "gzip", "%s %s", path, accepted)
			if isGzipped {
				z, err := gzip.NewReader(strings.NewReader(got.body))
				require.NoError(w, err)
				got.body = readAll(w.T, z)
			}
			require.Equal(w, want, got.body)
		}
	}
	s.get(topic+"/records?from=0&n=1", asEvents, "Accept-Encoding: gzip").expect(200, "text text")
	require.Contains(w, readAll(w.T, s.sendRaw("GET "+topic+"/records HTTP/1.0\r\nAccept-Encoding: gzip\r\n\r\n")), "Content-Length: 20")
}
