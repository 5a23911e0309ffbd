package produce

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"

	"github.com/logd-io/logd/internal/wire/record"
)

// warnOfFragments passes lines on, and warns once if they are fragments of a JSON document or a CSV row. It never waits for a
// later line, so a slow input is not delayed.
func (p Parser) warnOfFragments(lines iter.Seq2[[]byte, error]) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		var document documentDetector
		var row rowDetector
		var warning string
		n := 0
		for line, err := range lines {
			n++
			if warning == "" && err == nil {
				if input := document.add(line); input != "" {
					warning = fmt.Sprintf("line %d continues a JSON document, which is cut into a record per line: use %s", n, input)
				} else if row.add(line) {
					warning = fmt.Sprintf("line %d continues a row of CSV, which is cut into a record per line: use -input csv", n)
				}
				if warning != "" {
					p.Warnf("%s. If the lines are right, -input raw hides this warning", warning)
				}
			}
			if !yield(line, err) {
				return
			}
		}
	}
}

const (
	// watchedLines bounds the work on JSON Lines, and allows for short documents like {} before an indented one.
	watchedLines = 100
	// convincingLines of an incomplete value make it a document. In JSON Lines, a truncated line may fit the next one, but not two.
	convincingLines = 3
)

// documentDetector recognises an input of JSON documents of which one spans lines. A log that quotes a document is not such an input.
type documentDetector struct {
	open       []byte // the lines of an incomplete value
	seen       int    // lines that are not blank
	isRuledOut bool
}

// add takes the next line. If that continues a document, it returns the flag that reads the input.
func (d *documentDetector) add(line []byte) string {
	line = bytes.TrimSpace(line)
	if d.isRuledOut || d.seen == watchedLines || len(line) == 0 {
		return ""
	}
	d.seen++
	d.open = append(append(d.open, line...), '\n')
	lines := bytes.Count(d.open, []byte("\n"))
	err := json.NewDecoder(bytes.NewReader(d.open)).Decode(new(json.RawMessage))
	switch {
	case err != nil && !errors.Is(err, io.ErrUnexpectedEOF):
		d.isRuledOut = true
	case err == nil && lines == 1:
		d.open = d.open[:0]
	case err != nil && lines < convincingLines:
	case d.open[0] == '[':
		return "-input array"
	default:
		return "-input documents, or -input array with -array-field"
	}
	return ""
}

// rowDetector recognises a row of CSV with a line break in a quoted cell. The row must have several cells, and as many as the row
// before it: quotes alone also span lines in logs and prose.
type rowDetector struct {
	previous   []byte // the last complete row; empty: none
	open       []byte // the lines of a row that ends inside quotes so far
	isRuledOut bool
}

// add takes the next line, and returns whether it completes such a row.
func (d *rowDetector) add(line []byte) bool {
	if d.isRuledOut || len(bytes.TrimSpace(line)) == 0 {
		return false
	}
	var err error
	switch {
	case len(d.open) > 0: // a quote stands for the earlier lines, which need no second scan
		_, err = scanRow(append([]byte(`"`), line...), usualSeparators, nil)
	case bytes.IndexByte(line, '"') >= 0:
		_, err = scanRow(line, usualSeparators, nil)
	}
	spansLines := len(d.open) > 0
	d.open = append(append(d.open, line...), '\n')
	if err != nil {
		d.isRuledOut = errors.Is(err, errAfterQuote) || len(d.open) > record.MaxBytes
		return false
	}
	isRow := spansLines && strings.ContainsFunc(usualSeparators, d.fits)
	d.previous, d.open = d.open, d.previous[:0]
	return isRow
}

func (d *rowDetector) fits(separator rune) bool {
	n := countCells(d.open, separator)
	return n > 1 && (len(d.previous) == 0 || n == countCells(d.previous, separator))
}
