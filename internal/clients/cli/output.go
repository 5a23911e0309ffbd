package cli

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
)

// Format is the value of -format.
type Format string

const (
	Table Format = "table"
	JSON  Format = "json"
)

func (f *Format) String() string { return string(*f) }

// Set implements flag.Value.
func (f *Format) Set(s string) error {
	switch Format(s) {
	case Table, JSON:
		*f = Format(s)
		return nil
	}
	return fmt.Errorf("%q: write table or json", s)
}

// FormatFlag adds -format.
func FormatFlag(fs *flag.FlagSet) *Format {
	f := Table
	fs.Var(&f, "format", "`table|json`: format of the result. Default: table")
	return &f
}

// WriteList converts each item with the show callback, and writes the results as a JSON array or as a table, depending
// on f. The cells callback returns the table row for one result.
func WriteList[T, S any](w io.Writer, f Format, items []T, show func(T) S, header []string, cells func(S) []any) error {
	all := []S{} // JSON has [] for none
	rows := NewRows(header...)
	for _, item := range items {
		s := show(item)
		all = append(all, s)
		rows.Add(cells(s)...)
	}
	if f == JSON {
		return WriteJSON(w, all)
	}
	return rows.Write(w)
}

// WriteJSON writes v as indented JSON.
func WriteJSON(w io.Writer, v any) error {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	_, err = w.Write(append(b, '\n'))
	return err
}

// Answer writes v as JSON if f is JSON. Otherwise it writes the text, which is meant for people.
func (f Format) Answer(w io.Writer, v any, text string) error {
	if f == JSON {
		return WriteJSON(w, v)
	}
	_, err := io.WriteString(w, escapeMessageFor(w, text))
	return err
}

// Rows is a table with a header.
type Rows struct {
	header []string
	rows   [][]string
}

// NewRows returns a table with these columns.
func NewRows(header ...string) *Rows { return &Rows{header: header} }

// Add adds a row. Empty cells are written as "-", so that a program can split the columns.
func (r *Rows) Add(cells ...any) {
	row := make([]string, len(r.header))
	for i := range row {
		row[i] = "-"
		if i < len(cells) && cells[i] != nil {
			if text := fmt.Sprint(cells[i]); text != "" {
				row[i] = text
			}
		}
	}
	r.rows = append(r.rows, row)
}

func printable(c rune) rune {
	if c < ' ' || c == 0x7f {
		return '?'
	}
	return c
}

// Write writes the table with aligned columns.
func (r *Rows) Write(w io.Writer) error {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	// A cell may hold a user's text, which must not look like another column or line.
	clean := func(cell string) string { return strings.Map(printable, cell) }
	if IsTerminal(w) {
		clean = func(cell string) string { return string(AppendForTerminal(nil, []byte(cell), "")) }
	}
	for _, row := range append([][]string{r.header}, r.rows...) {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = clean(cell)
		}
		fmt.Fprintln(tw, strings.Join(cells, "\t")) // tw only buffers; Flush reports errors
	}
	return tw.Flush()
}

// Fact is one "name: value" line that WriteFacts prints.
type Fact struct{ Name, Value string }

// WriteFacts writes a title and aligned "name: value" lines, as a process does when it starts:
//
//	==> logd agent running!
//	         Version: dev
//	        Node ID: n1.0a1b2c3d
func WriteFacts(w io.Writer, title string, facts []Fact) error {
	width := 0
	for _, f := range facts {
		width = max(width, len(f.Name))
	}
	var b strings.Builder
	fmt.Fprintf(&b, "==> %s\n", EscapeFor(w, title))
	for _, f := range facts {
		fmt.Fprintf(&b, "    %*s: %s\n", width, f.Name, EscapeFor(w, f.Value))
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// AgeText returns an age as people type it, like 7d, or "" for 0.
func AgeText(seconds float64) string {
	if seconds == 0 {
		return ""
	}
	return syntax.Duration(time.Duration(seconds * float64(time.Second)))
}

// Timestamp formats Unix nanoseconds as RFC 3339 in UTC, and 0 as "".
func Timestamp(ns int64) string {
	if ns == 0 {
		return ""
	}
	return time.Unix(0, ns).UTC().Format(time.RFC3339Nano)
}
