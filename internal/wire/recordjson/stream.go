package recordjson

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"iter"
	"strings"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/wire/record"
)

// ErrNotArray says that a document is another JSON value than an array.
var ErrNotArray = errors.New("the text is not a JSON array")

// errStopped ends a walk whose consumer wants no more values.
var errStopped = errors.New("stopped")

const (
	// maxNesting is the decoder's limit, whose own error does not give it.
	maxNesting = 10000
	whitespace = " \t\r\n"
)

// Stream reads consecutive JSON documents, and yields values byte for byte. It buffers about one record, so the input can have any
// length. An error ends a sequence.
type Stream struct {
	window  *window
	dec     *jsontext.Decoder
	counted int64  // the offset in dec's input at which window.unparsed begins
	breaks  uint64 // the line feeds before window.unparsed
	line    uint64
}

// NewStream returns a Stream of the UTF-8 text in r.
func NewStream(r io.Reader) *Stream {
	s := &Stream{window: &window{r: r}, line: 1}
	s.restart()
	return s
}

// restart decodes from the start of the window on. The decoder takes each value as it is, since a record may be any text.
func (s *Stream) restart() {
	source := io.MultiReader(bytes.NewReader(s.window.unparsed.Bytes()), s.window)
	s.counted = 0
	s.dec = jsontext.NewDecoder(source, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
}

// Line returns the line on which the last value began, or the line of the last error.
func (s *Stream) Line() uint64 { return s.line }

// Documents yields each document.
func (s *Stream) Documents() iter.Seq2[[]byte, error] {
	return sequence(func(emit emitFunc) error {
		for s.hasDocument() {
			document, err := s.value()
			if err != nil {
				return err
			}
			if err := emit(document); err != nil {
				return err
			}
		}
		return s.end()
	})
}

// Elements yields the elements of each document, which is an array. If field is not empty, each document is an object with an
// array in that field, whose name is a path as in Fields. There must be at least one document.
func (s *Stream) Elements(field string) iter.Seq2[[]byte, error] {
	return sequence(func(emit emitFunc) error {
		for more := true; more; more = s.hasDocument() {
			if field == "" {
				if err := s.array(emit); err != nil {
					return err
				}
				continue
			}
			switch found, err := s.arrayAt(field, emit); {
			case errors.Is(err, ErrNotArray):
				return fmt.Errorf("the field %.80q is not an array", field)
			case err != nil:
				return err
			case !found:
				return fmt.Errorf("the document that ends here lacks the field %.80q", field)
			}
		}
		return s.end()
	})
}

// Elements yields the text of each element of the one JSON array in r, as a Stream does.
func Elements(r io.Reader) iter.Seq2[[]byte, error] {
	return sequence(func(emit emitFunc) error {
		s := NewStream(r)
		if err := s.array(emit); err != nil {
			return err
		}
		if s.end() != nil {
			return ErrTrailingText
		}
		return nil
	})
}

type emitFunc func(value []byte) error

// sequence yields the values that walk emits, and then its error.
func sequence(walk func(emitFunc) error) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		err := walk(func(value []byte) error {
			if !yield(value, nil) {
				return errStopped
			}
			return nil
		})
		if err != nil && !errors.Is(err, errStopped) {
			yield(nil, err)
		}
	}
}

// hasDocument returns whether another document follows. If not, end tells why.
func (s *Stream) hasDocument() bool {
	for s.dec.PeekKind() == jsontext.KindInvalid {
		if !s.dropMark() {
			return false
		}
	}
	return true
}

// dropMark drops a byte-order mark, which cat leaves before each file. It returns whether one came next.
func (s *Stream) dropMark() bool {
	const mark = files.Mark
	unparsed := &s.window.unparsed
	rest := bytes.TrimLeft(unparsed.Bytes(), whitespace)
	if !bytes.HasPrefix(rest, []byte(mark[:1])) {
		return false
	}
	start := unparsed.Len() - len(rest)
	_, _ = io.CopyN(io.Discard, s.window, int64(len(mark)-len(rest))) // the window keeps the bytes, and repeats an error
	if !bytes.HasPrefix(unparsed.Bytes()[start:], []byte(mark)) {
		return false
	}
	s.breaks += lineFeeds(unparsed.Next(start + len(mark)))
	s.restart()
	return true
}

// end returns an error unless the input ends here.
func (s *Stream) end() error {
	switch _, err := s.dec.ReadToken(); {
	case errors.Is(err, io.EOF):
		return nil
	case err != nil:
		return s.fail(err)
	}
	return ErrTrailingText
}

// array emits the elements of the next value.
func (s *Stream) array(emit emitFunc) error {
	first, err := s.token()
	if err != nil {
		return err
	}
	if first.Kind() != jsontext.KindBeginArray {
		return ErrNotArray
	}
	for s.dec.PeekKind() != jsontext.KindEndArray {
		element, err := s.value()
		if err != nil {
			return err
		}
		last := element[len(element)-1]
		if isNumber := '0' <= last && last <= '9'; isNumber && s.window.unparsed.Len() == 0 {
			return s.fail(io.ErrUnexpectedEOF) // the number may have lost digits
		}
		if err := emit(element); err != nil {
			return err
		}
	}
	_, err = s.token()
	return err
}

// arrayAt emits the elements of the array at path in the next value, and skips the rest of that value.
func (s *Stream) arrayAt(path string, emit emitFunc) (found bool, _ error) {
	if s.dec.PeekKind() != jsontext.KindBeginObject {
		return false, s.skipValue()
	}
	if _, err := s.token(); err != nil {
		return false, err
	}
	for s.dec.PeekKind() != jsontext.KindEndObject {
		key, err := s.token()
		if err != nil {
			return false, err
		}
		name := key.String()
		isHere := name == path
		switch rest, isParent := strings.CutPrefix(path, name+"."); {
		case isHere:
			err = s.array(emit)
		case isParent:
			isHere, err = s.arrayAt(rest, emit)
		default:
			err = s.skipValue()
		}
		if err != nil {
			return false, err
		}
		found = found || isHere
	}
	_, err := s.token()
	return found, err
}

// skipValue reads tokens, since the value may be larger than a record.
func (s *Stream) skipValue() error {
	for depth := s.dec.StackDepth(); ; {
		if _, err := s.token(); err != nil || s.dec.StackDepth() == depth {
			return err
		}
		if s.dec.StackDepth() >= maxNesting {
			return fmt.Errorf("the JSON value reaches the limit of %d levels", maxNesting)
		}
	}
}

// token returns the next token, which is valid until the decoder's next call.
func (s *Stream) token() (jsontext.Token, error) {
	token, err := s.dec.ReadToken()
	if err != nil {
		return token, s.fail(err)
	}
	s.advance()
	return token, nil
}

func (s *Stream) value() ([]byte, error) {
	value, err := s.dec.ReadValue()
	if err != nil {
		return nil, s.fail(err)
	}
	s.advance()
	s.line -= lineFeeds(value)
	if len(value) > record.MaxBytes {
		return nil, ErrTooLarge
	}
	return bytes.Clone(value), nil
}

// advance moves the window and the line to the decoder's offset.
func (s *Stream) advance() {
	offset := s.dec.InputOffset()
	s.breaks += lineFeeds(s.window.unparsed.Next(int(offset - s.counted)))
	s.counted = offset
	s.line = s.breaks + 1
}

// fail moves the line to the decoder's error, and explains that error.
func (s *Stream) fail(err error) error {
	s.advance()
	text := s.window.unparsed.Bytes()
	offset := len(text) - len(bytes.TrimLeft(text, whitespace))
	syntax, isSyntax := errors.AsType[*jsontext.SyntacticError](err)
	isInvalid := isSyntax && !errors.Is(err, io.ErrUnexpectedEOF)
	if isInvalid {
		offset = min(max(int(syntax.ByteOffset-s.counted), 0), len(text))
	}
	s.line += lineFeeds(text[:offset])
	switch {
	case errors.Is(err, s.window.err) && !errors.Is(err, io.EOF):
		return s.window.err
	case bytes.HasPrefix(text[offset:], []byte{0}):
		return errNotUTF8
	case isInvalid:
		return explainSyntax(syntax.Err)
	}
	return explain(err)
}

func lineFeeds(text []byte) uint64 { return uint64(bytes.Count(text, []byte("\n"))) }

// window keeps and limits what a decoder has read but not yet parsed.
type window struct {
	r        io.Reader
	unparsed bytes.Buffer
	err      error // returned by every later Read, since a peek at the next token drops errors
}

func (w *window) Read(b []byte) (n int, _ error) {
	free := record.MaxProduceBatch - w.unparsed.Len()
	if w.err == nil && free == 0 {
		w.err = ErrTooLarge
	}
	if w.err == nil {
		n, w.err = w.r.Read(b[:min(len(b), free)])
		w.unparsed.Write(b[:n])
	}
	return n, w.err
}
