package httpdoor_test

import (
	"bytes"
	"compress/gzip"
	"strings"

	"github.com/stretchr/testify/require"
)

func testDenseJSONIsRefused(w fixture) {
	const records, why = "/v1/topics/dense/records", "fields and list items"
	s, list := w.start(), `[`+strings.Repeat(`"",`, 140_000)+`""]`
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	_, err := z.Write([]byte(`{"parts":[{"topic":"dense","records":[` + strings.Repeat("{},", 600_000) + `{}]}]}`))
	require.NoError(w, err)
	require.NoError(w, z.Close())
	s.post("/log.v1.Topics/ProduceBatch", packed.String(), asJSON, "Content-Encoding: gzip").expect(400, why)
	s.post(records, `{"value":"\\","headers":{"a":`+list+`}}`, asLines).expect(413, why)
	s.post("/v1/topics/dense/queues/q/ack", `{"receipts":`+list+`}`).expect(413, why)

	s.post(records, `{"value":"\"`+strings.Repeat(",", 200_000)+`"}`, asLines).expect(200, `"offset":0`)
	s.post("/log.v1.Topics/ProduceBatch", `{"parts":[{"topic":"dense","records":[`+strings.Repeat(`{"key":"YQ==","value":"YQ=="},`, 45_000)+`{}]}]}`, asJSON).expect(200)
}

func testMistakesAreExplained(w fixture) {
	s := w.start()
	s.post("/v1/topics/slips/records", "x", "Logd-Expected-Offset: 7").expect(400, "expected_offset", "query")
	s.post("/log.v1.Topics/ConsumeStream", `{"topic":"slips"}`, asJSON).expect(415, "text/event-stream")
	s.post("/log.v1.Topics/Produce", "\ufeff"+`{"topic":"slips","record":{}}`+"\r\n", asJSON).expect(200)
	s.get("/v1/topics/slips").expect(200, `"next_offset":1`)
}
