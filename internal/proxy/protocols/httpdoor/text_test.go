package httpdoor_test

import (
	"fmt"
	"strings"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
)

func testTextLinesBecomeRecords(w fixture) {
	const records = "/v1/topics/text/records"
	const asText = records + "?split=text"
	s := w.start()
	lines := []string{"GET /é 200", "\tat Main.run ", "", `{"cut":`}
	text := strings.Join(lines, "\n")
	wide, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	require.NoError(w, err)
	for _, same := range []string{text, text + "\n", "\ufeff" + strings.ReplaceAll(text+"\n", "\n", "\r\n"), wide} {
		for _, kind := range []string{"Content-Type: text/plain", "Content-Type: application/x-www-form-urlencoded", asLines} {
			s.post(asText, same, kind, "Idempotency-Key: text").expect(200, `"offset":0,"count":4`)
		}
	}
	s.post(records+"?split=lines", text).expect(400, "split=text")
	s.post(asText+"&key_field=id", text).expect(400, "split=lines")
	s.post(asText, "a\n\n"+strings.Repeat("x", 1<<20)).expect(413, "line 3: ")
	s.post(asText, "caf\xe9\x00\n").expect(200, `"offset":4,"count":1`)
	s.post(asText, "").expect(200, `"offset":5,"count":1`)
	for offset, want := range append(lines, "caf\xe9\x00", "") {
		require.Equal(w, want, s.get(fmt.Sprint(records, "/", offset)).expect(200).body)
	}
	s.post(asText, strings.Repeat("\n", 2500)).expect(200, `"count":2500`)
}
