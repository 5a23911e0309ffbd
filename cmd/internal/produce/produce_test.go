package produce

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/cmd/internal/consume"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// read returns the records of r as "key=value;", and the warnings and errors.
func read(p Parser, r io.Reader) (records, messages string) {
	p.Warnf = func(format string, args ...any) { messages += fmt.Sprintf(format, args...) }
	for item, err := range p.Read(r) {
		if err != nil {
			return records, messages + err.Error()
		}
		records += fmt.Sprintf("%s=%s;", item.Record.GetKey(), item.Record.GetValue())
	}
	return records, messages
}

func zipped(t *testing.T, text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, err := io.WriteString(w, text)
	require.NoError(t, cmp.Or(err, w.Close()))
	return b.String()
}

var byID = recordjson.Fields{Key: "id"}

func TestRead(t *testing.T) {
	cutOff := zipped(t, "a\nb")
	for name, tt := range map[string]struct {
		parser               Parser
		input, want, message string
	}{
		"nothing":                   {Parser{}, "", "", ""},
		"lines":                     {Parser{Key: "k"}, "a\n\nb", "k=a;k=;k=b;", ""},
		"a part of a magic number":  {Parser{}, "PK", "=PK;", ""},
		"CRLF by default":           {Parser{}, "a\r\n", "=a\r;", "-input text"},
		"CR alone":                  {Parser{}, "a\rb\r", "=a\rb\r;", "-delimiter"},
		"UTF-16 by default":         {Parser{}, "\xff\xfea\x00\r\x00\n\x00", "=a;", "read as text"},
		"UTF-16 without a mark":     {Parser{}, "a\x00", "=a\x00;", "save it as UTF-8"},
		"UTF-32":                    {Parser{}, "\xff\xfe\x00\x00a\x00\x00\x00", "", "save it as UTF-8"},
		"big-endian UTF-32":         {Parser{}, "\x00\x00\xfe\xff\x00\x00\x00a", "", "save it as UTF-8"},
		"a part of a mark":          {Parser{Delimiter: ";"}, "\xef\xbb;\xff\xfe", "=\xef\xbb;=\xff\xfe;", ""},
		"Latin-1":                   {Parser{}, "a\n\xe9", "=a;=\xe9;", "line 2 is not UTF-8"},
		"raw":                       {Parser{Format: Raw}, "\xff\xfea\r\n", "=\xff\xfea\r;", ""},
		"delimiter":                 {Parser{Delimiter: "--"}, "a\nb--c--", "=a\nb;=c;", ""},
		"keys":                      {Parser{KeySeparator: ":"}, "k:a:b\r\n:c\n \nd\n", "k=a:b;=c;", `line 4: "d" lacks`},
		"blank lines count":         {Parser{Fields: byID}, "{\"id\":1}\n\n{}", `1={"id":1};`, `line 3: the field "id" is missing`},
		"skip ignores blank lines":  {Parser{Fields: byID, Skip: 1}, "\nbad\n{\"id\":2}", `2={"id":2};`, ""},
		"skip beyond the end":       {Parser{Skip: 2}, "a", "", "exceeds the 1 records"},
		"array":                     {Parser{Format: Array, Fields: byID}, `[{"id":1}, {}]`, `1={"id":1};`, "element 2: "},
		"an array as lines":         {Parser{Fields: byID}, "[\n", "", "-input array"},
		"indented JSON":             {Parser{Fields: byID}, "{\n", "", "-input documents"},
		"documents as records":      {Parser{Format: JSON}, `{"id":1}`, "", "-input text"},
		"JSON lines that end in CR": {Parser{Format: JSON}, "{}\r{}\r", "", "end each line with a line feed"},
		"long JSON":                 {Parser{Format: JSON}, strings.Repeat("x", MaxJSONLine+1), "", "limit of 8388608 bytes"},
		"large JSON record":         {Parser{Format: JSON}, `{"value":"` + strings.Repeat("x", 2<<20) + `"}`, "", "record limit"},
		"truncated gzip":            {Parser{}, cutOff[:len(cutOff)-4], "=a;", "line 2: the gzip input is truncated"},
		"gzip of one huge line":     {Parser{}, zipped(t, strings.Repeat("x", 2*record.MaxBytes)), "", "line 1: it exceeds"},
		"zstd":                      {Parser{}, "\x28\xb5\x2f\xfd", "", "zstd -dc"},
	} {
		t.Run(name, func(t *testing.T) {
			got, messages := read(tt.parser, strings.NewReader(tt.input))
			require.Equal(t, tt.want, got)
			require.Contains(t, messages, tt.message)
			require.Equal(t, tt.message == "", messages == "", messages)
		})
	}
}

func TestEveryEncodingGivesTheSameRecords(t *testing.T) {
	for _, e := range []encoding.Encoding{
		unicode.UTF8, unicode.UTF8BOM, unicode.UTF16(unicode.LittleEndian, unicode.UseBOM), unicode.UTF16(unicode.BigEndian, unicode.UseBOM),
	} {
		text, err := e.NewEncoder().String("é\r\n上😀\r\n") // one byte of 上 in UTF-16 is a line feed
		require.NoError(t, err)
		for _, input := range []string{text, zipped(t, text)} {
			got, messages := read(Parser{Format: Text}, iotest.OneByteReader(strings.NewReader(input)))
			require.Equal(t, "=é;=上😀;", got+messages, e)
		}
	}
}

func TestReadDropsAPartialLineAfterAReadError(t *testing.T) {
	for input, want := range map[string]string{"whole\namount=25": "=whole;", "P": ""} {
		got, messages := read(Parser{}, io.MultiReader(strings.NewReader(input), iotest.ErrReader(syscall.ECONNRESET)))
		require.Equal(t, want, got)
		require.Contains(t, messages, syscall.ECONNRESET.Error())
	}
}

func TestAShortFirstLineDoesNotWaitForMoreInput(t *testing.T) {
	later := strings.NewReader("later\n")
	for item, err := range (Parser{}).Read(io.MultiReader(strings.NewReader("B\n"), later)) {
		require.NoError(t, err)
		require.Equal(t, "B", string(item.Record.GetValue()))
		break
	}
	require.EqualValues(t, later.Size(), later.Len())
}

func requireRoundTrip(t *testing.T, r *logv1.Record) {
	line, err := consume.Style{JSON: true, Delimiter: "\n"}.Line(r)
	require.NoError(t, err)
	var got *logv1.Record
	for item, err := range (Parser{Format: JSON, Warnf: t.Errorf}).Read(bytes.NewReader(line)) {
		require.NoError(t, err)
		got = item.Record
	}
	require.True(t, proto.Equal(r, got), "%.200s", line)
}

func TestTheJSONOfConsumeIsReadWithoutLoss(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pieces := []string{"a", "A", " ", "\r", "\n", "\x00", `"`, `\`, "<", "\ufeff", "\ufffd", "\u2028", "😀", "null", "\xff"}
	text := func() (b []byte) {
		for range random.IntN(4) {
			b = append(b, pieces[random.IntN(len(pieces))]...)
		}
		return b
	}
	for range 1000 {
		r := &logv1.Record{Key: text(), Value: text(), Timestamp: int64(random.Uint64())}
		for range random.IntN(4) {
			r.Headers = append(r.Headers, &logv1.Header{Key: strings.ToValidUTF8(string(text()), ""), Value: text()})
		}
		requireRoundTrip(t, r)
	}
	requireRoundTrip(t, &logv1.Record{Value: make([]byte, record.MaxBytes)})
}

// Whatever the input is, each record that it yields survives a copy through JSON.
func FuzzRead(f *testing.F) {
	for _, seed := range []string{"k:v\r\n", "\xff\xfea\x00", gzipMagic, `{"value":"v","headers":{"a":"b"}}`, `[{"id":1}]`, `{"x":[1],"a":{"b":[2]}}`, "{}\ufeff{}", "a;b\n1;\"x\ny\""} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		for _, p := range []Parser{{}, {Format: Raw}, {Format: JSON}, {Format: Array, Fields: byID}, {KeySeparator: ":"}, {Format: CSV}, {Format: Documents}, {Format: Array, ArrayField: "a.b"}} {
			p.Warnf = t.Logf
			for item, err := range p.Read(bytes.NewReader(input)) {
				if err == nil {
					requireRoundTrip(t, item.Record)
				}
			}
		}
	})
}
