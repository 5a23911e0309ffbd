package httpdoor_test

import (
	"strings"

	"github.com/stretchr/testify/require"
)

func testFilters(w fixture) {
	const records = "/v1/topics/filters/records"
	s := w.start()
	s.post(records, `{"value":"1","key":"ann","headers":{"Region":["us","eu"]}}
{"value":"2","key":"Anna","headers":{"region":"a=b&c"}}
{"value":"3","key":{"base64":"/w=="},"headers":{"by":"MÜLLER"}}
{"value":"4","key":"ann"}`, asLines).expect(200)
	for query, want := range map[string]string{
		"key=ann&n=1": "1|4", "key=%FF": "3", "key=ann&header=region": "1", "header=REGION": "12", "header=region=eu": "1", "header=region=EU": "",
		"header=region=a=b%26c&n=1": "2|", "text=ANN&order=newest&n=2": "42|1", "text=m%C3%BCller": "3", "text=region": "", "text=4": "4",
	} {
		require.Equal(w, want, s.pages(records, "?"+query), query)
	}
	for _, query := range []string{"key=", "text=", "header=", "header==a", "header=a=", "text=a&text=b", "text=" + strings.Repeat("a", 1025), "preview=", "preview=-1"} {
		s.get(records + "?" + query).expect(400)
		s.get(records+"?"+query, asEvents).expect(400)
	}
	tail := s.tail(records + "?from=0&text=late&preview=3")
	tail.next("id: -1@")
	s.post(records, "too LATE").expect(200)
	tail.next(`id: 4@.*"size":8,"preview":"too"}`)
}

func testPreviews(w fixture) {
	const topic, records = "/v1/topics/previews", "/v1/topics/previews/records"
	s := w.start()
	for range 6 {
		s.post(records, `"aü`+strings.Repeat("x", 599_992)+`end"`, "Logd-Key: k").expect(200)
	}
	s.do("PUT", topic+"/queues/q", "").expect(200)
	for _, list := range []string{"/records?", "/records?text=end&order=newest&", "/history/k?", "/queues/q/jobs?"} {
		for n, want := range map[string]int{"5": 5, "50": 6} {
			page := s.get(topic + list + "values=json&preview=3&n=" + n).expect(200)
			require.Equal(w, want, strings.Count(page.body, `"key":"k","size":600000,"preview":"\"a"}`), list)
			require.Equal(w, want == 5, strings.Contains(page.nextQuery(), "preview=3") || strings.Contains(page.body, `"more":true`), list)
		}
	}
	s.post(records, s.get(records+"?preview=0").expect(200, `"preview":""`).body, asLines).expect(400, "only the start")
	s.post(records, "123").expect(200, `"offset":6`)
	s.post(records, "\xff\x00ü").expect(200)
	s.get(records+"?from=6&preview=3&values=json").expect(200, `Z","json":123}`, `"size":4,"preview":{"base64":"/wDD"}}`)
}
