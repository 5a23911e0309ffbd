package produce

import (
	"fmt"
	"slices"
	"strings"
)

// A first row with one cell names no separator. It is either the header of a single column, whose values may contain commas
// and semicolons, or a title above a table. Only the rows below it can tell:
//
//	note                   Orders of May
//	call back; urgent      id;amount
//	paid                   1;20
//	sent; not paid         2;35

const (
	// maxTitleRows is how many rows without a separator may precede a table. After more, the input is a single column.
	maxTitleRows = 20
	// sampleRows is how many rows are read ahead to tell a table from a column.
	sampleRows = 12
)

// singleColumn is the state of input whose first row has one cell, and whose separator nobody has named.
type singleColumn struct {
	plainRows int  // the rows so far without a separator
	isSettled bool // a row had a separator, and it was taken for text
}

// checkSingleColumn is called with each row of such input. It returns an error if a table begins at or soon after that row.
// Otherwise it makes separators ordinary text, from this row on.
func (t *tableReader) checkSingleColumn(row []byte) error {
	c := t.single
	if c.isSettled || !hasText(string(row)) {
		return nil
	}
	separator := firstSeparator(row)
	// The header is certain if the user has given it, or has named its column in a flag.
	isCertain := t.parser.Table.Columns != nil || max(t.key, t.time, t.id, t.due) >= 0
	if separator == 0 {
		c.plainRows++
		if c.plainRows > maxTitleRows {
			t.rows.hasNoSeparator = true
		}
		return nil
	}
	if !isCertain && c.plainRows <= maxTitleRows {
		sample := slices.Concat([]heldRow{{row, t.rows.line}}, t.rows.peek(sampleRows-1))
		if err := refuseTable(sample); err != nil {
			return err
		}
	}
	t.parser.Warnf("the input has one column, so the %q in line %d is part of a value; if it separates cells, give -csv-separator; %s",
		separator, t.rows.line, titleAdvice)
	c.isSettled = true
	t.rows.hasNoSeparator = true
	return nil
}

// firstSeparator returns one of usualSeparators that splits the row, or 0.
func firstSeparator(row []byte) rune {
	for _, separator := range usualSeparators {
		if countCells(row, separator) > 1 {
			return separator
		}
	}
	return 0
}

// refuseTable returns an error if the sample seems to hold a table: a header, and further rows with as many cells. They must
// make up most of the sample, or all of it except a line of the title. Two such rows among many are a coincidence.
func refuseTable(sample []heldRow) error {
	sample = slices.DeleteFunc(sample, func(r heldRow) bool { return !hasText(string(r.text)) })
	for start, header := range sample {
		for _, separator := range usualSeparators {
			if !canBeHeader(header.text, separator) {
				continue
			}
			cells := countCells(header.text, separator)
			end := start + 1
			for end < len(sample) && countCells(sample[end].text, separator) == cells {
				end++
			}
			rows := end - start
			isMost := rows > max(2, len(sample)/2)
			isAll := rows > 1 && start <= 1 && end == len(sample)
			if isMost || isAll {
				return fmt.Errorf("the header has one column, but from line %d on, %q splits the rows into %d cells: %s=%[1]d; "+
					"if each row is one value, give a -csv-separator that the values lack", header.line, separator, cells, titleAdvice)
			}
		}
	}
	return nil
}

// canBeHeader reports whether a separator splits a row into the names of several columns. It does not in a number like 1,50,
// nor in prose like "paid; sent", where a space follows it.
func canBeHeader(row []byte, separator rune) bool {
	cells, err := splitRow(row, string(separator))
	if err != nil || len(cells) < 2 {
		return false
	}
	hasName := slices.ContainsFunc(cells, func(cell string) bool { return !likeNumber.MatchString(cell) })
	isProse := slices.ContainsFunc(cells[1:], func(cell string) bool { return strings.HasPrefix(cell, " ") })
	return hasName && !isProse
}
