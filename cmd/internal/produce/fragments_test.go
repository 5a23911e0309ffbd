package produce

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestCuttingADocumentIntoLinesWarnsOnce(t *testing.T) {
	for input, want := range map[string]string{
		"[\n {\n  \"id\": 1\n }\n]":                      "line 3 .* -input array",
		"[{\"id\":1},\n{\"id\":2}]":                      "line 2 .* -input array",
		"\n{}\n{\n\"a\":1\n}\n{\n}":                      "line 5 .* -input documents",
		"id,to\n1,\"Mill Lane\n\nLeeds\"\n2,\"a\nb\"":    "line 4 .* -input csv",
		"Title\nsum;to\n1,5;\"a\n\"\"b\"\"\nc\"":         "line 5 .* -input csv",
		"\"unit\nprice\"\tid":                            "line 2 .* -input csv",
		strings.Repeat("1,\"a\"\n", 1000) + "2,\"a\nb\"": "line 1002 .* -input csv",
	} {
		got, messages := read(Parser{}, strings.NewReader(input))
		require.Regexp(t, want, messages)
		require.Equal(t, 1, strings.Count(messages, "hides this warning"))
		raw, messages := read(Parser{Format: Raw}, strings.NewReader(input))
		require.Empty(t, messages)
		require.Equal(t, raw, got)
	}
}

func TestOrdinaryLinesCauseNoWarning(t *testing.T) {
	for _, input := range []string{
		"{\"a\":1,\"b\":\"x,\"}\n{\"a\":2}\n",
		"{\"a\":\"x,\"}\n{\"a\":\"y,\"}\n",
		"[1,\"a,\"]\n[2,\"b\"]\n[]\n",
		"{\"a\":\n{\"a\":2}\n{\"a\":3}\n",
		"{\"a\":1,\"b\n{\"a\":2}\n",
		"1\n2\n3\n",
		"[    0.000000] Linux version\n[    0.000001] Command line\n[\n",
		"[2024-01-02 15:04:05,123] INFO got\n{\n \"a\": 1,\n \"b\": 2\n}\n",
		"::1 - - [02/Jan/2024] \"GET / HTTP/1.1\" 200 \"Mozilla (KHTML, like Gecko)\"\n",
		"15:04:05,1 msg=\"one\n15:04:05,2 two\"\n",
		"\"To be, or not\nto be\"\n",
		"id,size\n1,5\" disk\n2,3\"\n3,\"a, b\"\n",
	} {
		_, messages := read(Parser{}, strings.NewReader(input))
		require.Empty(t, messages, input)
	}
}
