package recordjson_test

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func TestLines(t *testing.T) {
	type b = []byte
	for line, want := range map[string]*logv1.Record{
		`{"json": {"n": 12345678901234567890.10, "s":"\u00e9<"} }`:                               {Value: b(`{"n": 12345678901234567890.10, "s":"\u00e9<"}`)},
		`{"null_value":true,"empty_key":true}`:                                                   {NullValue: true, EmptyKey: true},
		`{"key":1,"value":"v","null_value":true,"empty_key":true}`:                               {Key: b("1"), Value: b("v")},
		`{"value":null,"headers":{"h":[null,{"null_value":true}]}}`:                              {Headers: []*logv1.Header{{Key: "h"}, {Key: "h", NullValue: true}}},
		`{"key":"k","tombstone":true}`:                                                           {Key: b("k"), Tombstone: true},
		`{"json":null}`:                                                                          {Value: b("null")},
		`{"json":"a","key":17,"time":null}`:                                                      {Value: b(`"a"`), Key: b("17")},
		`{"offset":3,"value":null,"time":"0001-01-01T00:00:00Z"}`:                                {},
		`{"value":{"text":"a"},"key":{"base64":"/w=="},"time":"1970-01-01T00:00:00.000000017Z"}`: {Value: b("a"), Key: b{255}, Timestamp: 17},
		`{"value":"","headers":{"z":["2",1],"a":null}}`:                                          {Headers: []*logv1.Header{{Key: "a"}, {Key: "z", Value: b("2")}, {Key: "z", Value: b("1")}}},
		`{"value":"","headers":[{"key":"z","value":{"text":"2"}},{"key":""},{"key":"z"}]}`:       {Headers: []*logv1.Header{{Key: "z", Value: b("2")}, {}, {Key: "z"}}},
	} {
		got, err := recordjson.Parse([]byte(line))
		require.NoError(t, err, line)
		require.True(t, proto.Equal(want, got), "%s gave %v", line, got)
	}
	for line, why := range map[string]string{
		`{"tombstone":true}`: "needs a key", `{"key":1,"tombstone":true,"value":"a"}`: "no value", `{"key":1,"tombstone":false}`: "missing",
		`{"value":{"id":1}}`: `"json"`, `{"value":{"text":"a","id":1}}`: `"json"`, `{"value":{"text":1}}`: `"json"`, `{"value":{}}`: `"json"`, `{"value":1}`: `"json"`,
		`{"value":{"text":"a","base64":""}}`: "neither", `{"value":"a","json":1}`: "not both", `null`: "missing", `{"value":{"text":"\ud83d"}}`: "surrogate",
		`{"json":1,"headers":[{"value":"a"}]}`: `no "key"`, `{"json":1,"key":[]}`: "key: ", `{"json":NaN}`: "NaN", `{"json":1}1`: "follows", "{\"json\":\"\xff\"}": "UTF-8",
	} {
		_, err := recordjson.Parse([]byte(line))
		require.ErrorContains(t, err, why, line)
	}
}

func TestTimes(t *testing.T) {
	for _, text := range []string{
		"2024-01-01T10:00:00.5Z", "2024-01-01 12:00:00.5+02", "2024-01-01 10:00:00.500000", "1704103200.5", "1704103200500", "1704103200500000", "1704103200500000000",
	} {
		got, err := recordjson.ParseTime(text)
		require.NoError(t, err)
		require.EqualValues(t, 1704103200_500_000_000, got, text)
	}
	for _, text := range []string{"", "10m", "0", "20240101", "20240101100000", "01/02/2024", "9999-01-01", "9999999999"} {
		_, err := recordjson.ParseTime(text)
		require.Error(t, err, text)
	}
}

func TestFields(t *testing.T) {
	const document = `{"id": 9007199254740993, "ID":"\u00e9", "a":{"b":{"c":true},"x.y":"in"}, "a.b":"flat", "none":null, "at":1704103200}`
	for name, want := range map[string]string{"id": "9007199254740993", "ID?": "é", "a.b": "flat", "a.b.c": "true", "a.x.y": "in", "none": "", "id.x?": "", "": ""} {
		line, err := recordjson.Fields{Key: name, Time: "at"}.Line([]byte(" " + document + "\r\n"))
		r := line.Record
		require.NoError(t, err, name)
		require.True(t, proto.Equal(&logv1.Record{Value: []byte(document), Key: []byte(want), Timestamp: 1704103200e9}, r), "%s gave %v", name, r)
	}
	for fields, why := range map[recordjson.Fields]string{{Key: "Id"}: `"Id?"`, {Key: "a"}: "a string or a number", {Time: "ID"}: "a time like", {Key: strings.Repeat("a.", 16)}: "levels"} {
		_, err := fields.Line([]byte(document))
		require.ErrorContains(t, err, why)
	}
}

func elements(text string) ([]json.RawMessage, error) {
	all := []json.RawMessage{}
	for element, err := range recordjson.Elements(strings.NewReader(text)) {
		if err != nil {
			return nil, err
		}
		all = append(all, element)
	}
	return all, nil
}

func TestOnlyTheElementsOfAnArrayAreLimited(t *testing.T) {
	largest := strings.Repeat("1", record.MaxBytes)
	all, err := elements("[" + strings.Repeat(largest+",", 4) + "1]")
	require.NoError(t, err)
	require.Len(t, all, 5)
	for _, element := range []string{largest + "1", largest + largest, `"` + largest + largest + `"`} {
		_, err = elements("[" + element + "]")
		require.ErrorIs(t, err, recordjson.ErrTooLarge)
	}
}

// checkText compares the parsers with encoding/json.
func checkText(t *testing.T, text string) {
	if r, err := recordjson.Parse([]byte(text)); err == nil {
		_, err = proto.Marshal(r)
		require.NoError(t, err)
	}
	var want []json.RawMessage
	isArray := json.Unmarshal([]byte(text), &want) == nil && want != nil
	got, err := elements(text)
	require.Equal(t, isArray, err == nil, "%q: %v", text, err)
	require.Equal(t, want, got)
	if line, err := (recordjson.Fields{Key: "json.key?", Time: "time?"}).Line([]byte(text)); err == nil {
		r := line.Record
		require.Equal(t, strings.TrimSpace(text), string(r.GetValue()))
	}
	if !recordjson.IsJSON([]byte("["+text+"]")) || !recordjson.IsJSON([]byte(text)) { // a line adds a level of nesting
		return
	}
	line := bytes.Join(slices.Collect(recordjson.OneLine([]byte(text))), nil)
	require.False(t, bytes.ContainsAny(line, "\r\n"))
	var before, after bytes.Buffer
	require.NoError(t, json.Compact(&before, []byte(text)))
	require.NoError(t, json.Compact(&after, line))
	require.Equal(t, before.String(), after.String())
	r, err := recordjson.Parse([]byte(`{"json":` + string(line) + "}"))
	require.NoError(t, err)
	require.Equal(t, line, r.GetValue())
}

func TestRandomTexts(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	parts := []string{"[", "[", "]", "]", `{"json":`, `{"value":`, `,"headers":`, "}", ",", "1e999", `" a\n"`, "null", "\r\n ", "\xff"}
	for range 30_000 {
		text := ""
		for range random.IntN(8) {
			text += parts[random.IntN(len(parts))]
		}
		checkText(t, text)
	}
}

func FuzzText(f *testing.F) {
	f.Add(`{"json":{"key":1},"time":1704103200.5,"headers":[{"key":"a","value":{"text":"b"}}]}`)
	f.Add("[1,\n {\"a\": []}]")
	f.Fuzz(checkText)
}
