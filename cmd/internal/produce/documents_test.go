package produce

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

type readCase struct {
	parser               Parser
	input, want, message string
}

// checkReads also reads each short input byte by byte.
func checkReads(t *testing.T, cases map[string]readCase) {
	for name, tt := range cases {
		t.Run(name, func(t *testing.T) {
			readers := []io.Reader{strings.NewReader(tt.input)}
			if len(tt.input) < 1000 {
				readers = append(readers, iotest.OneByteReader(strings.NewReader(tt.input)))
			}
			for _, r := range readers {
				got, messages := read(tt.parser, r)
				require.Equal(t, tt.want, got, messages)
				require.Contains(t, messages, tt.message)
				require.Equal(t, tt.message == "", messages == "", messages)
			}
		})
	}
}

func TestDocuments(t *testing.T) {
	documents, array, nested := Parser{Format: Documents}, Parser{Format: Array}, Parser{Format: Array, ArrayField: "a.b"}
	large := "[" + strings.Repeat(`"`+strings.Repeat("x", 1<<16)+`",`, 20) + "1e999]"
	checkReads(t, map[string]readCase{
		"nothing":              {documents, " \n", "", ""},
		"concatenated":         {documents, "{\n}{}\n1.10 \"a\"", "={\n};={};=1.10;=\"a\";", ""},
		"a mark in each file":  {documents, "\ufeff{}\n\ufeff\ufeff{}\n\ufeff\nx", "={};={};", "line 4, document 3: invalid"},
		"a large number":       {Parser{Format: Documents, Fields: byID}, `{"id":12345678901234567890123}`, `12345678901234567890123={"id":12345678901234567890123};`, ""},
		"a missing key":        {Parser{Format: Documents, Fields: byID, Skip: 1}, "{}\n\n{\n}", "", "line 3, document 2: the field"},
		"an array as document": {documents, "[1]", "=[1];", "use -input array"},
		"a stray bracket":      {documents, "{}\n]", "={};", "line 2, document 2: invalid"},
		"too large":            {documents, large, "", "record limit of 1044480 bytes; for a record per element"},
		"unmarked UTF-16":      {documents, "{\x00}\x00", "", "save it as UTF-8"},
		"no array":             {array, "", "", "incomplete"},
		"pages":                {array, "[1,2][]\n\ufeff[3]\n", "=1;=2;=3;", ""},
		"a mistake's line":     {array, "[\n1,\n{\n\"a\":\nNaN\n}]", "=1;", "line 5, element 2: invalid"},
		"a missing comma":      {array, "[\n1\n2\n\n]", "=1;", "line 3, element 2: "},
		"a cut number":         {array, "[1,\n23", "=1;", "line 2, element 2: the JSON value is incomplete"},
		"an object as array":   {array, `{"items":[]}`, "", "-array-field"},
		"a field":              {nested, `{"b":[0],"a":{"c":{"b":[0]},"b":[1,2]},"z":0} {"a.b":[3]}`, "=1;=2;=3;", ""},
		"a large neighbour":    {nested, `{"x":` + large + `,"a":{"b":[1]}}`, "=1;", ""},
		"a deep neighbour":     {nested, `{"x":` + strings.Repeat("[", 20000), "", "10000 levels"},
		"a missing field":      {nested, `{"a":[1]}`, "", `lacks the field "a.b"`},
		"a field of no array":  {nested, `{"a":{"b":1}}`, "", `"a.b" is not an array`},
	})
}

func TestEachElementKeepsItsTextAndLine(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	values := []any{1, "]\n", []int{1, 2}, map[string]any{"a": []string{`"`}}, nil}
	text := "["
	var want, got []string
	for i := range 500 {
		value, err := json.MarshalIndent(values[random.IntN(len(values))], "", " ")
		require.NoError(t, err)
		text += strings.Repeat("\r\n", random.IntN(3))
		want = append(want, fmt.Sprintf("line %d, element %d %s", strings.Count(text, "\n")+1, i+1, value))
		text += string(value) + ","
	}
	for item, err := range (Parser{Format: Array}).Read(strings.NewReader(strings.TrimSuffix(text, ",") + "]")) {
		require.NoError(t, err)
		got = append(got, fmt.Sprintf("%s %s", item.origin, item.Record.GetValue()))
	}
	require.Equal(t, want, got)
}

func TestAReadErrorLeavesOnlyWholeRecords(t *testing.T) {
	for format, input := range map[Format]string{CSV: "a,b\r\n\"x\ny\",12\r\n3,\"4\"\"\"\r\n", Array: "[12,{}]\ufeff[34]", Documents: "12 {}\ufeff34"} {
		whole, messages := read(Parser{Format: format}, strings.NewReader(input))
		require.Empty(t, messages)
		for n := range len(input) + 1 {
			got, messages := read(Parser{Format: format}, io.MultiReader(strings.NewReader(input[:n]), iotest.ErrReader(syscall.EIO)))
			require.True(t, strings.HasPrefix(whole, got), "%q gave %s", input[:n], got)
			require.NotEmpty(t, messages, input[:n])
		}
	}
}

func TestAnEndlessValueIsRefusedAtTheLimit(t *testing.T) {
	for format, head := range map[Format]string{CSV: "a\n\"", Array: `["`, Documents: "1"} {
		r := strings.NewReader(head + strings.Repeat("1", 3*record.MaxBytes))
		got, messages := read(Parser{Format: format}, r)
		require.Empty(t, got)
		require.Contains(t, messages, "record limit")
		require.Greater(t, r.Len(), record.MaxBytes)
	}
}
