package produce

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/wire/record"
)

// This file splits CSV into rows and cells. encoding/csv does not fit: it changes the line breaks in cells, ends no row at a
// carriage return, and accepts the cell 5" disk only together with a truncated quoted cell.

// usualSeparators are those that are recognised without a flag.
const usualSeparators = "\t,;|"

var (
	errOpenQuote  = errors.New("a quoted cell has no closing quote: the input is truncated, or the quote is a stray one")
	errAfterQuote = errors.New(`text follows the closing quote of a cell: write a quote inside a quoted cell as "", or name the right -csv-separator`)
)

// IsSeparator returns whether text can separate the cells of CSV.
func IsSeparator(text string) bool {
	return len(text) == 1 && text[0] < 0x80 && !strings.ContainsAny(text, "\"\r\n")
}

// scanRow calls visit, unless it is nil, with each cell of the first row of text, quotes included. It returns the length of the row
// without its line end. Each of the separators ends a cell. A quote is special only at the beginning of a cell.
func scanRow(text []byte, separators string, visit func(cell []byte)) (int, error) {
	ends := separators + "\r\n"
	start := len(text) - len(files.TrimMark(text))
	for {
		end := start
		for end < len(text) && text[end] == '"' { // a doubled quote closes and reopens the cell
			inside := bytes.IndexByte(text[end+1:], '"')
			if inside < 0 {
				return 0, errOpenQuote
			}
			end += inside + 2
		}
		unquoted := bytes.IndexAny(text[end:], ends)
		if unquoted < 0 {
			unquoted = len(text) - end
		}
		if end > start && unquoted > 0 {
			return 0, errAfterQuote
		}
		end += unquoted
		if visit != nil {
			visit(text[start:end])
		}
		if end == len(text) || text[end] == '\r' || text[end] == '\n' {
			return end, nil
		}
		start = end + 1
	}
}

// splitRow returns the text of each cell of a row.
func splitRow(row []byte, separators string) (cells []string, _ error) {
	_, err := scanRow(row, separators, func(cell []byte) {
		text := string(cell)
		if strings.HasPrefix(text, `"`) {
			text = strings.ReplaceAll(text[1:len(text)-1], `""`, `"`)
		}
		cells = append(cells, text)
	})
	return cells, err
}

// countCells returns the number of cells in a row, or 0 if the row is not valid with that separator.
func countCells(row []byte, separator rune) (n int) {
	if _, err := scanRow(row, string(separator), func([]byte) { n++ }); err != nil {
		return 0
	}
	return n
}

// rowReader splits CSV into rows. It holds about one of them in memory, except after peek.
type rowReader struct {
	scanner   *bufio.Scanner
	separator string // empty: not known, so each of usualSeparators counts
	startLine uint64 // the lines before it are skipped, and need not be CSV
	line      uint64 // on which the last row or error began
	breaks    uint64 // the line ends so far

	hasNoSeparator bool      // each row is one cell
	held           []heldRow // rows that peek has read, and next has yet to return
	heldErr        error     // what peek met after them
	heldErrLine    uint64
}

// heldRow is a row with its line end, and the line on which it begins.
type heldRow struct {
	text []byte
	line uint64
}

func newRowReader(r io.Reader, layout Table) *rowReader {
	rows := &rowReader{scanner: bufio.NewScanner(r), separator: layout.Separator, startLine: layout.StartLine}
	rows.scanner.Buffer(make([]byte, 0, 64<<10), record.MaxProduceBatch)
	rows.scanner.Split(rows.split)
	return rows
}

func (r *rowReader) separators() string {
	if r.hasNoSeparator {
		return ""
	}
	return cmp.Or(r.separator, usualSeparators)
}

// next returns a row with its line end, or io.EOF. The row is valid until the next call of next or peek.
func (r *rowReader) next() ([]byte, error) {
	switch {
	case len(r.held) > 0:
		row := r.held[0]
		r.held = r.held[1:]
		r.line = row.line
		return row.text, nil
	case r.heldErr != nil:
		r.line = r.heldErrLine
		return nil, r.heldErr
	}
	return r.scan()
}

// peek returns the next n rows, or those before the end or an error. next still returns them all, and then that error.
func (r *rowReader) peek(n int) []heldRow {
	current := r.line
	for len(r.held) < n && r.heldErr == nil {
		row, err := r.scan()
		if err != nil {
			r.heldErr = err
			r.heldErrLine = r.line
		} else {
			r.held = append(r.held, heldRow{bytes.Clone(row), r.line})
		}
	}
	r.line = current
	return r.held
}

// scan reads a row from the input.
func (r *rowReader) scan() ([]byte, error) {
	for {
		r.line = r.breaks + 1 // split needs it during the scan
		if !r.scanner.Scan() {
			break
		}
		row := r.scanner.Bytes()
		r.breaks += uint64(bytes.Count(row, []byte("\n")) + bytes.Count(row, []byte("\r")) - bytes.Count(row, []byte("\r\n")))
		if r.line >= r.startLine {
			return row, nil
		}
	}
	if errors.Is(r.scanner.Err(), bufio.ErrTooLong) {
		return nil, fmt.Errorf("the row exceeds the record limit of %d bytes, or a quoted cell has no closing quote", record.MaxBytes)
	}
	return nil, cmp.Or(r.scanner.Err(), io.EOF)
}

// split is a bufio.SplitFunc.
func (r *rowReader) split(data []byte, atEOF bool) (end int, _ []byte, err error) {
	if r.line >= r.startLine {
		end, err = scanRow(data, r.separators(), nil)
	} else {
		end = bytes.IndexAny(data, "\r\n")
		if end < 0 {
			end = len(data)
		}
	}
	isLast := atEOF && r.scanner.Err() == nil // a failed read may have cut the row
	mayGrow := errors.Is(err, errOpenQuote) || end == len(data) || string(data[end:]) == "\r"
	switch {
	case len(data) == 0, mayGrow && !isLast:
		// Ask for more. A read may end anywhere, and a part of a row must not become a record.
		return 0, nil, nil
	case err != nil && r.line == 1:
		return 0, nil, cmp.Or(checkIsTable(data), err)
	case err != nil:
		return 0, nil, err
	case bytes.HasPrefix(data[end:], []byte("\r\n")):
		end += 2
	case end < len(data):
		end++
	}
	return end, data[:end], nil
}
