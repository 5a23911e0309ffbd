package produce

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Table is the layout of CSV input.
type Table struct {
	Separator string   // empty: the first row tells
	Columns   []string // nil: the first row names them
	StartLine uint64   // the lines before it are ignored; 0: the user has not said where the table begins
}

const titleAdvice = "if a title precedes the table, use -csv-start-line"

var (
	// preamble matches the lines that exports put before the header: Excel's choice of a separator, and PowerShell's type.
	preamble   = regexp.MustCompile(`^\x{feff}?(?:"?(?i:sep)=([^"\r\n[:^ascii:]])"?|#TYPE [\w.+]+)[\r\n]+$`)
	likeJSON   = regexp.MustCompile(`^\s*[\[{]\s*([\[{"]|$)`)
	likeNumber = regexp.MustCompile(`^-?\d[\d.,:/ TZ+-]*$`) // also a date
)

// rows yields a piece for each row of the CSV in r.
func (p Parser) rows(r io.Reader) pieces {
	return func(yield func(piece, error) bool) {
		t := &tableReader{parser: p, rows: newRowReader(r, p.Table)}
		for {
			cells, err := t.next()
			if errors.Is(err, io.EOF) {
				return
			}
			at := origin{unit: "line", number: t.rows.line}
			if !yield(piece{at, func() (recordjson.Line, error) { return t.parse(cells) }}, err) || err != nil {
				return
			}
		}
	}
}

// tableReader turns rows into JSON objects.
type tableReader struct {
	parser    Parser
	rows      *rowReader
	header    []string // as written; nil before the first row
	names     []string // of each column's field
	key, time int      // the columns of the record's key and time, or -1
	id, due   int      // the columns of its request id and due time, or -1
	hasWarned bool     // of a repeated header

	single *singleColumn // set if the first row has one cell, and no separator is known
}

// next returns the cells of the next row with data, or io.EOF.
func (t *tableReader) next() ([]string, error) {
	hasHeader := t.parser.Table.Columns == nil
	for {
		row, err := t.rows.next()
		if err != nil {
			return nil, err
		}
		if t.single != nil {
			row = bytes.Clone(row) // the check may read ahead
			if err := t.checkSingleColumn(row); err != nil {
				return nil, err
			}
		}
		cells, err := splitRow(row, t.rows.separators())
		switch {
		case err != nil:
			return nil, err
		case !slices.ContainsFunc(cells, hasText): // a spreadsheet writes an empty row as separators
		case len(t.header) != 1 && preamble.Match(row): // in a single column, it may be data
			if t.rows.separator == "" {
				t.rows.separator = string(preamble.FindSubmatch(row)[1])
			}
		case t.header == nil:
			if cells, err := t.begin(row); err != nil || !hasHeader {
				return cells, err
			}
		case !hasHeader:
			return cells, nil
		default:
			if isHeader, err := t.checkForHeader(row, cells); !isHeader {
				return cells, err
			}
		}
	}
}

func hasText(cell string) bool { return strings.TrimSpace(cell) != "" }

// checkForHeader returns whether a later row is the header of another file with the same columns.
func (t *tableReader) checkForHeader(row []byte, cells []string) (bool, error) {
	beginsFile := bytes.HasPrefix(row, []byte(files.Mark))
	isSame := slices.Equal(cells, t.header)
	switch {
	case beginsFile && !isSame:
		// Its cells would get the names of the first file's columns.
		return false, errors.New("a byte-order mark begins a file with other columns: import that file by itself")
	case !isSame, len(cells) == 1 && !beginsFile: // one cell may equal its column's name by chance
		return false, nil
	case !t.hasWarned:
		t.parser.Warnf("line %d repeats the header, as in concatenated files; such rows are left out", t.rows.line)
		t.hasWarned = true
	}
	return true, nil
}

// begin takes the separator and the columns from the first row, and returns its cells.
func (t *tableReader) begin(row []byte) (cells []string, err error) {
	t.header = t.parser.Table.Columns
	switch {
	case t.rows.separator != "":
	case len(t.header) == 1: // the user has named one column, so this row is a value too
		t.single = new(singleColumn)
		if err := t.checkSingleColumn(row); err != nil {
			return nil, err
		}
	default:
		t.rows.separator, err = findSeparator(row, len(t.header))
		if err != nil {
			return nil, err
		}
		if t.rows.separator == "" && t.header == nil {
			t.single = new(singleColumn)
		}
	}
	cells, err = splitRow(row, t.rows.separators())
	if err != nil {
		return nil, err
	}
	if t.header == nil {
		t.header = cells
		if err := t.checkHeader(row); err != nil {
			return nil, err
		}
	}
	t.names = fieldNames(t.header)
	var keyErr, timeErr, idErr, dueErr error
	t.key, keyErr = t.column(t.parser.Fields.Key)
	t.time, timeErr = t.column(t.parser.Fields.Time)
	t.id, idErr = t.column(t.parser.Fields.ID)
	t.due, dueErr = t.column(t.parser.Fields.Due)
	return cells, cmp.Or(keyErr, timeErr, idErr, dueErr)
}

// findSeparator returns the separator that gives a row that many columns, or else the most. It returns "" for a single cell.
func findSeparator(row []byte, columns int) (string, error) {
	byCells := map[int]string{}
	most := 0
	for _, separator := range usualSeparators {
		if n := countCells(row, separator); n > 1 {
			byCells[n] += string(separator)
			most = max(most, n)
		}
	}
	found, fits := byCells[columns]
	if !fits {
		found = byCells[most]
	}
	if len(found) > 1 {
		return "", fmt.Errorf("the cells may be separated by %q or %q: choose with -csv-separator", found[0], found[1])
	}
	return found, nil
}

// checkIsTable returns an error if the beginning of the input shows that it is not CSV in UTF-8.
func checkIsTable(head []byte) error {
	switch {
	case bytes.IndexByte(head, 0) >= 0:
		return errors.New("it " + isNotUTF8)
	case likeJSON.Match(head):
		return errors.New("the input looks like JSON: use -input array or -input documents")
	}
	return nil
}

// checkHeader refuses a first row that does not seem to name the columns.
func (t *tableReader) checkHeader(row []byte) error {
	switch err := checkIsTable(row); {
	case err != nil:
		return err
	case !utf8.Valid(row):
		return errors.New("it " + isNotUTF8)
	case len(t.header) > 1 && !slices.ContainsFunc(t.header[1:], hasText):
		return fmt.Errorf("the header names only the first of %d columns: %s; if it has no header, use -csv-columns", len(t.header), titleAdvice)
	}
	if i := slices.IndexFunc(t.header, likeNumber.MatchString); i >= 0 && t.parser.Table.StartLine == 0 {
		// As a header, the row would be lost, and its cells would name the fields of all others.
		return fmt.Errorf("%.40q looks like data, and not like a column's name: if the table has no header, use -csv-columns; "+
			"if this is its header, confirm that with -csv-start-line=%d", t.header[i], t.rows.line)
	}
	return nil
}

// fieldNames returns a distinct name for each column, since most readers of JSON keep only one of two fields with the same name.
func fieldNames(header []string) []string {
	names := make([]string, len(header))
	owners := map[string]int{} // the first column with each name
	for i, cell := range slices.Backward(header) {
		names[i] = strings.TrimSpace(cell)
		owners[names[i]] = i + 1
	}
	for i, name := range names {
		column := i + 1
		if name == "" {
			name = fmt.Sprintf("column_%d", column)
		}
		for owners[name] != 0 && owners[name] != column {
			name += fmt.Sprintf("_%d", column)
		}
		owners[name] = column
		names[i] = name
	}
	return names
}

// column returns the index of the column that a field of recordjson.Fields names, or -1 for none.
func (t *tableReader) column(field string) (int, error) {
	if i := slices.Index(t.names, field); i >= 0 || field == "" {
		return i, nil
	}
	name, isOptional := strings.CutSuffix(field, "?")
	i := slices.Index(t.names, name)
	if i < 0 { // some databases export names in upper case
		i = slices.IndexFunc(t.names, func(other string) bool { return strings.EqualFold(other, name) })
	}
	if i >= 0 || isOptional {
		return i, nil
	}
	return 0, fmt.Errorf("the column %.80q is missing: name one of %.400s; %s", field, fmt.Sprintf("%q", t.names), titleAdvice)
}

// parse returns the record of a row.
func (t *tableReader) parse(cells []string) (line recordjson.Line, err error) {
	if len(cells) != len(t.names) {
		return line, fmt.Errorf("the number of cells is %d, but that of columns is %d: complete the row, quote cells that contain "+
			"a separator or a line break, or name the right -csv-separator; %s", len(cells), len(t.names), titleAdvice)
	}
	r := &logv1.Record{}
	r.Value, err = t.object(cells)
	if err != nil {
		return line, err
	}
	if t.key >= 0 {
		r.Key = []byte(cells[t.key])
	}
	var timeErr, idErr, dueErr error
	r.Timestamp, timeErr = parseCell(t, cells, t.time, recordjson.ParseTime)
	line.ID, idErr = parseCell(t, cells, t.id, func(id string) (string, error) { return id, recordjson.CheckID(id) })
	line.Due, dueErr = parseCell(t, cells, t.due, recordjson.ParseDueField)
	line.Record = r
	return line, cmp.Or(timeErr, idErr, dueErr, t.parser.Fields.CheckHasID(line))
}

// parseCell parses the cell in a column. The column -1 and an empty cell give the zero value.
func parseCell[T any](t *tableReader, cells []string, column int, parse func(string) (T, error)) (v T, err error) {
	if column < 0 || !hasText(cells[column]) {
		return v, nil
	}
	v, err = parse(strings.TrimSpace(cells[column]))
	if err != nil {
		return v, fmt.Errorf("the column %.80q: %w", t.names[column], err)
	}
	return v, nil
}

// object returns a row as JSON. Every cell is a string: a guess at its type would change 007, 1.10 or a long id.
func (t *tableReader) object(cells []string) ([]byte, error) {
	out := bytes.NewBufferString("{")
	enc := json.NewEncoder(out)
	enc.SetEscapeHTML(false)
	quote := func(text string) {
		_ = enc.Encode(text)        // a string and a buffer cannot fail
		out.Truncate(out.Len() - 1) // Encode adds a line feed
	}
	for i, cell := range cells {
		if !utf8.ValidString(cell) {
			return nil, errors.New("it " + isNotUTF8)
		}
		if cell == "" && !hasText(t.header[i]) { // a spreadsheet's unused column
			continue
		}
		if out.Len() > 1 {
			out.WriteByte(',')
		}
		quote(t.names[i])
		out.WriteByte(':')
		quote(cell)
	}
	out.WriteByte('}')
	if out.Len() > record.MaxBytes {
		return nil, fmt.Errorf("as JSON, %w", errTooLarge)
	}
	return out.Bytes(), nil
}
