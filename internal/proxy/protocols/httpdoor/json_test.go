package httpdoor_test

import (
	"strings"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
)

func testJSONStaysJSON(w fixture) {
	const topic, records, exact = "/v1/topics/asjson", "/v1/topics/asjson/records", `{"n": 12345678901234567890.10, "s":"<\u00e9"}`
	s, dense := w.start(), "["+strings.Repeat("1,", 200_000)+"1]"
	s.post(records, "{\r\n  \"a\": \" b\\n\"\r}\n").expect(200)
	s.post(records, `{"json":`+exact+`}
		{"json":null}
		{"offset":9,"value":{"text":"plain"},"headers":[{"key":"h","value":{"text":"v"}}]}
		{"value":null}
		{"value":{"base64":"Iv8i"}}
		{"json":`+dense+`}`, asLines).expect(200, `"count":6`)
	require.Equal(w, exact, s.get(records+"/1?values=json").body)
	require.NotContains(w, s.get(records).body, `"json"`)
	s.post(records, `{"value":{"id":1}}`, asLines).expect(400, `field \"json\"`)
	s.post(records, `{"id":1}`, asLines).expect(400, "split=lines")

	shown := []string{`"json":{"a": " b\n"}}`, `"json":` + exact, `"json":null`, `{"h":"v"},"value":"plain"`, `"value":""`, `{"base64":"Iv8i"}`, `"json":` + dense}
	list := s.get(records+"?values=json").expect(200, shown...).body
	s.post(topic+".copy/records", list, asLines).expect(200, `"count":7`)
	require.Equal(w, list, s.get(topic+".copy/records?values=json").body)
	s.get(records+"?values=json&from=0&n=7", asEvents).expect(200, shown...)
	s.post(topic+"/cursors/c/next?values=json&n=7", "").expect(200, shown[2:]...) // it drops the spaces of the first two
	s.post(topic+"/cursors/c/next", `{"values":"json"}`).expect(200, `"json":{"a":" b\n"}`)
	s.post(topic+"/queues/q/receive?values=xml", "").expect(400, "values")
	receipt := s.post(topic+"/queues/q/receive", "", asValue).header.Get("Logd-Receipt")
	s.post(topic+"/queues/q/receive?values=json", "").expect(200, `"json":{"n":12345678901234567890.10,"s":"<\u00e9"}`)
	s.post(topic+"/queues/q/ack?values=json&n=1&receipts="+receipt, "").expect(200, `"json":null`)
}

func testOrdinaryFilesAreSplit(w fixture) {
	const records, a, b = "/v1/topics/split/records", `{"by":{"id":7}, "at":"2020-01-01 02:00:00+02"}`, `{"by":{"id":"é"},"at":1577836801000}`
	s := w.start()
	for split, text := range map[string]string{"lines": a + "\n" + b + "\n", "array": "[\n " + a + ",\n " + b + "\n]\n"} {
		wide, err := unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewEncoder().String(text)
		require.NoError(w, err)
		for _, same := range []string{text, strings.TrimSpace(text), "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n\r\n"), wide} {
			for _, kind := range []string{asLines, "Content-Type: application/x-www-form-urlencoded"} {
				s.post(records+"?key_field=by.id&time_field=at&split="+split, same, kind, "Idempotency-Key: 1").expect(200, `"offset":0,"count":2`)
			}
		}
	}
	for _, c := range []struct{ query, body, why string }{
		{"split=lines", a + b, "--data-binary"},
		{"split=lines", "[\n1\n]", "split=array"},
		{"split=lines&key_field=at", a + "\n\n{}", "line 3: "},
		{"split=array", a, "not a JSON array"},
		{"split=array", "[" + strings.Repeat("1,", 2000), "element 2001: "},
		{"split=array", "[]", "no element"},
		{"split=", a, "lines or array"},
		{"key_field=at", a, "split=lines"},
	} {
		s.post(records+"?"+c.query, c.body).expect(400, c.why)
	}
	s.post(records+"?split=lines", a+"\n"+strings.Repeat("1", 1<<20)).expect(413, "line 2: ")
	s.post(records+"?split=lines&key_field=id", strings.Repeat("1\n", 9<<20)).expect(413, "logd produce -topic split -key-field 'id'", "split -C")
	require.Equal(w, a+b, s.get(records).expect(200, `"2020-01-01T00:00:00Z","key":"7"`, `"2020-01-01T00:00:01Z","key":"é"`).values())

	digits := strings.Repeat("1\n2\n3\n", 1000)
	s.post(records+"?split=lines", digits[:2000], "Idempotency-Key: 2").expect(200) // what a proxy appended before it died
	s.post(records+"?split=lines", digits, "Idempotency-Key: 2").expect(200, `"offset":2,"count":3000`)
	require.Equal(w, strings.Repeat("123", 1000), s.get(records+"?from=2&n=9999").values())
	s.post(records+"?split=lines&key_field=id?", strings.Repeat(strings.Repeat("1", 600_000)+"\n", 2)).expect(200, `"count":2`)
}
