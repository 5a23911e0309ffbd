package httpdoor_test

import (
	"net/url"

	"github.com/stretchr/testify/require"
)

func testListsOfAllPartitions(w fixture) {
	const topic = "/v1/topics/wholelist"
	const records = topic + "/records"
	s := w.start()
	s.put(topic+"?keys=history&partitions=3", "").expect(201)
	s.post(topic+":2/records", linesOf("abc"), asLines).expect(200)
	s.put(topic+":1/keys/moved", "d").expect(200)
	s.put(topic+":0/keys/moved", "e").expect(200)
	s.put(topic+":1/keys/still", "f").expect(200)
	s.put(topic+":1/keys/still", "g").expect(200)
	for query, want := range map[string]string{
		"?n=7": "abcdefg", "?n=2": "ab|cd|ef|g", "?n=5&order=newest": "gfedc|ba", "?n=2&from=1h": "ab|cd|ef|g", "?until=1h": "",
		"?n=2&from=-1": "ce|g", "?n=3&until=-1": "abd|f", "?n=2&from=-2&order=newest": "gf|ec|b", "?text=MOV&n=1&order=newest": "e|d|",
		"?key=moved": "de", "?key=moved&order=newest": "ed", "?key=still&n=1": "f|g", "?key=still&order=newest": "gf", "?key=absent": "",
		"?page=1:0&n=3": "def|g", "?page=1:0&n=2&order=newest": "cb|a", "?page=0:0&key=moved": "e", "?page=0:0&key=still": "fg",
		"?page=1:2&key=still": "g", "?page=1:2&key=still&order=newest": "f",
	} {
		require.Equal(w, want, s.pages(records, query), query)
	}
	require.Equal(w, "log", s.get(records+"?key=moved").header.Get("Logd-Order"))
	require.Empty(w, s.get(records+"?key=still").header.Get("Logd-Order"), "the index of one partition serves it")
	require.Empty(w, s.get(records+"?key=still&page=1:2").header.Get("Logd-Order"), "also from one of the key's records on")
	s.get(records+"?page=3:0").expect(400, "no partition 3")
	s.get(topic).expect(200, `"lowest_offset":0,"next_offset":7,"partitions":3`)
	s.get(records+"?page=AAAA").expect(400, "INVALID")

	// The range stays fixed between pages, and the last page's bookmark leads to what came later.
	first := s.get(records+"?n=4").expect(200, `"partition":2`)
	require.Equal(w, "3", first.header.Get("Logd-Partitions"))
	s.post(topic+":0/records", "h").expect(200)
	last := s.get(records + first.nextQuery())
	require.Equal(w, "efg", last.values())
	require.Empty(w, last.nextQuery())
	require.Equal(w, "h", s.pages(records, "?page="+url.QueryEscape(last.header.Get("Logd-Bookmark"))))

	// The key's newest record must not follow its oldest.
	newest := s.get(records + "?key=still&order=newest&n=1")
	require.Equal(w, "g", newest.values())
	s.put(topic+":2/keys/still", "i").expect(200)
	require.Equal(w, "f|", s.pages(records, newest.nextQuery()))

	s.post(topic+":1/trim?before=2", "").expect(200)
	s.get(records+first.nextQuery()).expect(416, "OFFSET_OUT_OF_RANGE")
}

func testTailsOfAllPartitions(w fixture) {
	const topic = "/v1/topics/wholetail"
	const records = topic + "/records"
	s := w.start()
	s.post(records, "a").expect(200)
	tail := s.tail(records + "?from=earliest")
	beforeFirst := tail.next(`id: -1@`)
	beforeGrowth := tail.next(`id: 0@.*"value":"a"`)
	s.do("PATCH", topic+"?partitions=2", "").expect(200)
	s.post(topic+":1/records", linesOf("bc"), asLines).expect(200)
	s.post(topic+":0/records", "d").expect(200)
	expectFromB := func(tail response) (afterB string) {
		tail.next(`id: \S+ $`)
		afterB = tail.next(`id: .*"partition":1,"offset":0,.*"value":"b"`)
		tail.next(`id: .*"partition":1,"offset":1,.*"value":"c"`)
		tail.next(`id: .*"partition":0,"offset":1,.*"value":"d"`)
		return afterB
	}
	afterB := expectFromB(tail)
	expectFromB(s.tail(records, "Last-Event-ID: "+beforeGrowth))

	resumed := s.tail(records+"?from=-1&text=c", "Last-Event-ID: "+afterB)
	resumed.next(`id: \S+ $`)
	resumed.next(`id: .*"value":"c"`)

	atLatest := s.tail(records).next(`id: \S+ $`)
	s.post(topic+":1/records", "e").expect(200)
	resumed = s.tail(records, "Last-Event-ID: "+atLatest)
	resumed.next(`id: \S+ $`)
	resumed.next(`id: .*"value":"e"`)
	s.get(records+"?from=2", asEvents).expect(409, "PARTITIONED")

	resumed = s.tail(records, "Last-Event-ID: "+beforeFirst)
	resumed.next(`id: \S+ $`)
	resumed.next(`id: .*"value":"a"`)

	s.post(topic+":1/trim?before=2", "").expect(200)
	for _, id := range []string{beforeFirst, beforeGrowth, afterB} {
		resumed = s.tail(records, "Last-Event-ID: "+id)
		resumed.next(`event: reset .*OFFSET_OUT_OF_RANGE`)
		resumed.next(`id: \S+ $`)
		resumed.next(`id: .*"value":"a"`)
	}

	s.do("DELETE", topic, "").expect(204)
	s.put(topic, "").expect(201)
	s.post(records, "new").expect(200)
	resumed = s.tail(records, "Last-Event-ID: "+afterB)
	resumed.next(`event: reset .*TOPIC_NOT_FOUND`)
	resumed.next(`id: -1@`)
	resumed.next(`id: 0@.*"value":"new"`)
}
