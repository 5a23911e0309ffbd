package config

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/hashicorp/hcl/v2"
)

// Problem is one problem of a configuration.
type Problem struct {
	Path    string // HCL path, such as "ports.rpc"; empty if the file is not valid HCL
	Message string
	Where   string // "file:line", "flag -x" or "environment X"; empty for defaults

	diag hcl.Diagnostic
}

func (p Problem) String() string {
	var b strings.Builder
	if p.Path != "" {
		b.WriteString(p.Path + ": ")
	}
	b.WriteString(p.Message)
	if p.Where != "" {
		b.WriteString(" (" + p.Where + ")")
	}
	return b.String()
}

// Position returns the file and line with the problem, or "" and 0 if it is in no file.
func (p Problem) Position() (file string, line int) {
	if p.diag.Subject == nil {
		return "", 0
	}
	return p.diag.Subject.Filename, p.diag.Subject.Start.Line
}

func (p Problem) line() int {
	_, line := p.Position()
	return line
}

// Error lists all problems of a configuration: first those in files, by file and line, and then
// the others.
type Error struct {
	Problems []Problem

	files map[string]*hcl.File // for the snippets
}

func (e *Error) Error() string {
	lines := make([]string, len(e.Problems))
	for i, p := range e.Problems {
		lines[i] = p.String()
	}
	return strings.Join(lines, "\n")
}

// maxShown is the maximum number of problems that Render shows. A file that is not a configuration has a problem in
// every line.
const maxShown = 20

// Render writes err for people. It shows the first maxShown problems of an *Error as diagnostics
// with their lines of source, wrapped at width. It writes any other error as it is.
func Render(w io.Writer, err error, width uint, color bool) error {
	var e *Error
	if !errors.As(err, &e) {
		_, err := fmt.Fprintf(w, "Error: %v\n", err)
		return err
	}
	diags := make(hcl.Diagnostics, min(len(e.Problems), maxShown))
	for i := range diags {
		diags[i] = &e.Problems[i].diag
	}
	if err := hcl.NewDiagnosticTextWriter(w, e.files, width, color).WriteDiagnostics(diags); err != nil {
		return err
	}
	if more := len(e.Problems) - len(diags); more > 0 {
		_, err := fmt.Fprintf(w, "There are %d more problems, %d in all. Is this the right file?\n", more, len(e.Problems))
		return err
	}
	return nil
}

// origin says where a value comes from.
type origin struct {
	where string
	rng   *hcl.Range // only for files
	// overflow is set if the field cannot hold the value. The field then holds the nearest value that fits.
	overflow *overflowError
	raw      string // the value of a variable before Unquote; empty for other origins
}

// sources maps file names to their content, for the diagnostics.
type sources map[string]*hcl.File

// origins maps the HCL paths of settings and blocks to where they were set last.
type origins map[string]origin

func fileOrigin(rng hcl.Range) origin {
	return origin{where: fmt.Sprintf("%s:%d", rng.Filename, rng.Start.Line), rng: &rng}
}

// nearest returns the origin of path or, if that is not set, of the block around it.
func (o origins) nearest(path string) origin {
	for {
		if at, ok := o[path]; ok {
			return at
		}
		i := strings.LastIndexByte(path, '.')
		if i < 0 {
			return origin{}
		}
		path = path[:i]
	}
}

// problem returns a Problem for the setting at path, with the place where it was set.
func (o origins) problem(path, format string, args ...any) Problem {
	at := o.nearest(path)
	p := Problem{Path: path, Message: fmt.Sprintf(format, args...), Where: at.where}
	detail := p.Message
	if at.rng == nil && at.where != "" {
		detail += " (" + at.where + ")"
	}
	p.diag = hcl.Diagnostic{
		Severity: hcl.DiagError,
		Summary:  "Invalid " + path,
		Detail:   sentence(detail),
		Subject:  at.rng,
	}
	return p
}

// problemOf converts a diagnostic of the parser to a Problem.
func problemOf(path string, d *hcl.Diagnostic) Problem {
	p := Problem{Path: path, Message: d.Summary, diag: *d}
	if d.Detail != "" {
		p.Message += ": " + strings.TrimSuffix(d.Detail, ".")
	}
	if d.Subject != nil {
		p.Where = fileOrigin(*d.Subject).where
	}
	return p
}

func sentence(s string) string {
	if s == "" || strings.HasSuffix(s, ".") {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:] + "."
}
