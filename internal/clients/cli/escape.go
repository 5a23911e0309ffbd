package cli

import (
	"io"
	"os"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/term"
)

// IsTerminal reports whether w writes to a terminal.
func IsTerminal(w io.Writer) bool {
	f, isFile := w.(*os.File)
	return isFile && term.IsTerminal(int(f.Fd()))
}

// Escape returns a user's text as one line, for a pipe or a file. It writes control codes such as ESC, and bytes that are not
// text, as in a Go string. Scripts depend on all other characters staying as they are.
func Escape(text string) string { return string(appendEscaped(nil, []byte(text), unicode.IsControl)) }

// AppendForTerminal appends a user's text so that a terminal shows all of it, in its order, and obeys none of it. Beyond what
// Escape does, it escapes invisible characters such as U+202E, which reverses the rest of a line. The characters in keep stay.
func AppendForTerminal(line, text []byte, keep string) []byte {
	return appendEscaped(line, text, func(r rune) bool { return isControl(r) && !strings.ContainsRune(keep, r) })
}

// EscapeFor returns one line of text as w may get it: escaped by AppendForTerminal for a terminal, and otherwise unchanged.
func EscapeFor(w io.Writer, text string) string { return escapeFor(w, text, "") }

// escapeMessageFor is EscapeFor for a message of several lines.
func escapeMessageFor(w io.Writer, text string) string { return escapeFor(w, text, "\t\n") }

func escapeFor(w io.Writer, text, keep string) string {
	if !IsTerminal(w) {
		return text
	}
	return string(AppendForTerminal(nil, []byte(text), keep))
}

// isControl reports whether r controls a terminal or the layout of text, instead of being shown.
func isControl(r rune) bool {
	const zeroWidthNonJoiner, zeroWidthJoiner = '\u200c', '\u200d'
	switch {
	case r < utf8.RuneSelf:
		return unicode.IsControl(r)
	case r == zeroWidthNonJoiner, r == zeroWidthJoiner: // Persian, the scripts of India and emoji are spelt with them
		return false
	case unicode.Is(unicode.Prepended_Concatenation_Mark, r): // visible, though Unicode lists them as format characters
		return false
	}
	return unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp)
}

func appendEscaped(line, text []byte, needsEscape func(rune) bool) []byte {
	for len(text) > 0 {
		r, size := utf8.DecodeRune(text)
		isInvalid := r == utf8.RuneError && size == 1
		if isInvalid || needsEscape(r) {
			quoted := strconv.Quote(string(text[:size]))
			line = append(line, quoted[1:len(quoted)-1]...)
		} else {
			line = append(line, text[:size]...)
		}
		text = text[size:]
	}
	return line
}
