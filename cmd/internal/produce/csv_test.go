package produce

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/recordjson"
)

func TestCSV(t *testing.T) {
	const row = `={"a":"1","b":"2"};`
	plain := Parser{Format: CSV}
	with := func(table Table) Parser { return Parser{Format: CSV, Table: table} }
	checkReads(t, map[string]readCase{
		"only a header":         {plain, "a,b", "", ""},
		"Excel":                 {plain, "\ufeff\"a\"; b;\r\n1;2;\r\n;;\r\n\r\n", row, ""},
		"UTF-16 with tabs":      {plain, "\xff\xfea\x00\t\x00b\x00\n\x001\x00\t\x002\x00", row, ""},
		"carriage returns":      {plain, "a|b\r1|2\r3\r", row, "line 3: the number of cells is 1"},
		"a declared separator":  {plain, "sep=:\na:b\n1:2", row, ""},
		"PowerShell":            {plain, "#TYPE System.Object\r\na,b\r\n1,2", row, ""},
		"cells stay text":       {plain, "a;b;c\n007;1,10; <5\" ", `={"a":"007","b":"1,10","c":" <5\" "};`, ""},
		"quoted line breaks":    {plain, "a\r\n\"x\r\n\n\"\"\"\r\n\"y", `={"a":"x\r\n\n\""};`, "line 5: a quoted cell has no closing quote"},
		"text after a quote":    {plain, "a\n\"x\"y", "", "line 2: text follows"},
		"two separators":        {plain, "a;b,c\n", "", "choose with -csv-separator"},
		"a chosen separator":    {with(Table{Separator: ";"}), "a\n1,5", `={"a":"1,5"};`, ""},
		"names":                 {plain, ",a,a,a_3\n1,2,3,4", `={"column_1":"1","a":"2","a_3_3":"3","a_3":"4"};`, ""},
		"a title":               {plain, "Orders\na;b\n1;2", "", "-csv-start-line"},
		"a padded title":        {plain, "Orders,\na,b\n1,2", "", "-csv-start-line"},
		"a skipped title":       {with(Table{StartLine: 3}), "\"Orders\r\nof May\r\na,b\r\n1,2", row, ""},
		"no header":             {plain, "1,x\n", "", "-csv-columns"},
		"no header, and more":   {plain, "1,x\n2,y\n", "", "-csv-start-line=1"},
		"a confirmed header":    {with(Table{StartLine: 1}), "a,2024\n1,2", `={"a":"1","2024":"2"};`, ""},
		"named columns":         {with(Table{Columns: []string{"a", "b"}}), "1,5;2,5", `={"a":"1,5","b":"2,5"};`, ""},
		"concatenated":          {plain, "a,b\n1,2\n\ufeffa,b\n1,2\na,b\n", row + row, "line 3 repeats the header"},
		"other columns":         {plain, "a,b\n1,2\n\ufeffb,a\n2,1", row, "line 3: a byte-order mark"},
		"a cell like its name":  {plain, "a\na", `={"a":"a"};`, ""},
		"Latin-1":               {plain, "a\n\xe9", "", "line 2: it is not UTF-8"},
		"unmarked UTF-16":       {plain, "\"\x00a\x00\"\x00", "", "save it as UTF-8"},
		"JSON":                  {plain, `{"a":1,"b":2}`, "", "looks like JSON"},
		"keys":                  {Parser{Format: CSV, Fields: byID, Key: "k"}, "id,b\n7,\n,2", `7={"id":"7","b":""};k={"id":"","b":"2"};`, ""},
		"a missing column":      {Parser{Format: CSV, Fields: byID}, "a,b\n", "", `name one of ["a" "b"]`},
		"upper case":            {Parser{Format: CSV, Fields: byID}, "ID\n7", `7={"ID":"7"};`, ""},
		"an ambiguous date":     {Parser{Format: CSV, Fields: recordjson.Fields{Time: "a"}}, "a\n01/02/2024", "", `line 2: the column "a": "01/02/2024"`},
		"skip passes a bad row": {Parser{Format: CSV, Skip: 1}, "a,b\n\nbad\n1,2", row, ""},
		"too large as JSON":     {plain, "a\n" + strings.Repeat("\x01", 200_000), "", "line 2: as JSON, it exceeds"},
		"not asked for":         {Parser{Fields: byID}, "id,b\n", "", "use -input csv"},
	})
}

func TestCSVOfOneColumn(t *testing.T) {
	const warning = "part of a value"
	plain := Parser{Format: CSV}
	values := func(all ...string) (text string) {
		for _, v := range all {
			text += `={"a":"` + v + `"};`
		}
		return text
	}
	manyRows := strings.Repeat("x\n", maxTitleRows+1)
	checkReads(t, map[string]readCase{
		"a semicolon":            {plain, "a\nx;y\nz\n", values("x;y", "z"), `the ';' in line 2 is ` + warning},
		"in the last row":        {plain, "a\r\nz\r\n\r\nx; y", values("z", "x; y"), warning},
		"in the only row":        {plain, "a\nx;y", values("x;y"), warning},
		"lists":                  {plain, "a\nx;y\nx;y;z\nx;y\n;", values("x;y", "x;y;z", "x;y", ";"), warning},
		"other separators":       {plain, "a\nx, y\nx|y\nx\ty", values("x, y", "x|y", `x\ty`), warning},
		"decimal commas":         {plain, "a\n1,5\n2,5\n3,5", values("1,5", "2,5", "3,5"), warning},
		"quoted":                 {plain, "a\n\"x;y\"\n\"x;z\"", values("x;y", "x;z"), ""},
		"below any title":        {plain, "a\n" + manyRows + "x;\"y\nx;z", strings.Repeat(values("x"), maxTitleRows+1) + values(`x;\"y`, "x;z"), warning},
		"prose":                  {plain, "a\nx; y\nx; z\ny; z", values("x; y", "x; z", "y; z"), warning},
		"beyond the sample":      {plain, "a\nx;y\n" + manyRows, values("x;y") + strings.Repeat(values("x"), maxTitleRows+1), warning},
		"a named column":         {Parser{Format: CSV, Table: Table{Columns: []string{"a"}}}, "x;y\nx;z", values("x;y", "x;z"), warning},
		"the key's column":       {Parser{Format: CSV, Fields: byID}, "id\nx,y\nx,z", `x,y={"id":"x,y"};x,z={"id":"x,z"};`, warning},
		"a chosen separator":     {Parser{Format: CSV, Table: Table{Separator: ","}}, "a\nx;y\nx;z", values("x;y", "x;z"), ""},
		"an error in the sample": {plain, "a\nx;y\nz\n\"z", values("x;y", "z"), "line 4: a quoted cell has no closing quote"},

		"a title":              {plain, "a\n\nid;n\n1;2\n", "", "use -csv-start-line=3; if each row is one value, give a -csv-separator"},
		"a title with a comma": {plain, "a\nMay 3, 2024\n\n\"id\";\"n\"\n1;2", "", "-csv-start-line=4"},
		"a title and a footer": {plain, "a\nid,n\n1,2\n3,4\n2 rows", "", "-csv-start-line=2"},
		"years in the header":  {plain, "a\nland;2023;2024\n" + strings.Repeat("x;1,5;2\n", 50), "", `';' splits the rows into 3 cells`},
	})
}

// Reading ahead must neither lose, repeat nor reorder rows.
func TestASingleColumnIsReadBackOrRefused(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	choices := []string{"x", "y z", "7", "x;y", "x; y; z", "1,5", "x|y", `5" disk`}
	accepted := 0
	for range 300 {
		want := make([]string, 1+random.IntN(40))
		for i := range want {
			want[i] = choices[random.IntN(len(choices))]
		}
		if checkSingleColumn(t, want) {
			accepted++
		}
	}
	require.Greater(t, accepted, 250)
}

// checkSingleColumn requires that the values come back as they are, unless they are refused as a table below a title.
func checkSingleColumn(t *testing.T, want []string) (isAccepted bool) {
	var got []string
	p := Parser{Format: CSV, Warnf: func(string, ...any) {}}
	for item, err := range p.Read(iotest.HalfReader(strings.NewReader("a\n" + strings.Join(want, "\n")))) {
		if err != nil {
			require.ErrorContains(t, err, "-csv-start-line=")
			return false
		}
		var row struct{ A string }
		require.NoError(t, json.Unmarshal(item.Record.GetValue(), &row))
		got = append(got, row.A)
	}
	require.Equal(t, want, got)
	return true
}

func FuzzCSVOfOneColumn(f *testing.F) {
	f.Add("x;y\nz\n1,5")
	f.Fuzz(func(t *testing.T, text string) {
		values := strings.Split(text, "\n")
		isPlain := utf8.ValidString(text) && len(text) < 1<<16 && !strings.ContainsAny(text, "\"\r\ufeff")
		if isPlain && !slices.ContainsFunc(values, func(v string) bool { return !hasText(v) }) {
			checkSingleColumn(t, values)
		}
	})
}

func TestAColumnGivesTheTime(t *testing.T) {
	p := Parser{Format: CSV, Fields: recordjson.Fields{Key: "id?", Time: "at"}}
	var got []int64
	for item, err := range p.Read(strings.NewReader("a,at\n1,1970-01-01 00:01\n2,\n3, 1700000000")) {
		require.NoError(t, err)
		got = append(got, item.Record.GetTimestamp())
	}
	require.Equal(t, []int64{60e9, 0, 17e17}, got)
}

func requireCellsSurvive(t *testing.T, a, b string) {
	for _, separator := range usualSeparators {
		var text bytes.Buffer
		w := csv.NewWriter(&text)
		w.Comma = separator
		require.NoError(t, w.WriteAll([][]string{{"id", "a", "b"}, {"1", a, b}}))
		var got map[string]string
		for item, err := range (Parser{Format: CSV, Warnf: t.Errorf}).Read(&text) {
			require.NoError(t, err)
			require.NoError(t, json.Unmarshal(item.Record.GetValue(), &got))
		}
		require.Equal(t, map[string]string{"id": "1", "a": a, "b": b}, got)
	}
}

func TestWrittenCellsAreReadBack(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	alphabet := []rune("a0 \"\"\\\r\n\t,;|\x00\ufeff😀")
	cell := func() (text string) {
		for range random.IntN(6) {
			text += string(alphabet[random.IntN(len(alphabet))])
		}
		return text
	}
	for range 200 {
		requireCellsSurvive(t, cell(), cell())
	}
}

func FuzzCSV(f *testing.F) {
	f.Add("a\r\nb", `",`)
	f.Fuzz(func(t *testing.T, a, b string) {
		if utf8.ValidString(a+" "+b) && len(a+b) < 1<<16 {
			requireCellsSurvive(t, a, b)
		}
	})
}
