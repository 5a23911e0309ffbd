package recordjson

import (
	"bytes"
	"encoding/json"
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

// maxNesting is the limit that encoding/json has for a value, but not for tokens.
const maxNesting = 10000

// Stream reads consecutive JSON documents, and yields values byte for byte. It buffers about one record, so the input can have any
// length. An error ends a sequence.
type Stream struct {
	window  *window
	source  io.Reader // what dec reads
	dec     *json.Decoder
	counted int64  // the offset in dec's input at which window.unparsed begins
	breaks  uint64 // the line feeds before window.unparsed
	line    uint64
}

// NewStream returns a Stream of the UTF-8 text in r.
func NewStream(r io.Reader) *Stream {
	s := &Stream{window: &window{r: r}, line: 1}
	s.decodeFrom(s.window)
	return s
}

func (s *Stream) decodeFrom(source io.Reader) {
	s.source = source
	s.counted = 0
	s.dec = json.NewDecoder(source)
	s.dec.UseNumber() // a number may exceed a float64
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

// hasDocument returns whether another document follows. It drops a byte-order mark, which cat leaves before each file.
func (s *Stream) hasDocument() bool {
	const mark = files.Mark
	for s.dec.More() {
		s.advance()
		if !bytes.HasPrefix(s.window.unparsed.Bytes(), []byte(mark[:1])) {
			return true
		}
		rest := io.MultiReader(s.dec.Buffered(), s.source)
		head, _ := io.ReadAll(io.LimitReader(rest, int64(len(mark)))) // the window repeats an error
		if string(head) != mark {
			return true // the decoder refuses the first byte
		}
		s.window.unparsed.Next(len(mark))
		s.decodeFrom(rest)
	}
	return false
}

// end returns an error unless the input ends here.
func (s *Stream) end() error {
	switch _, err := s.dec.Token(); {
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
	if first != json.Delim('[') {
		return ErrNotArray
	}
	for s.dec.More() {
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
	first, err := s.token()
	if err != nil {
		return false, err
	}
	if first != json.Delim('{') {
		return false, s.skipRest(first)
	}
	for s.dec.More() {
		key, err := s.token()
		if err != nil {
			return false, err
		}
		name, _ := key.(string) // the decoder allows nothing else here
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
	_, err = s.token()
	return found, err
}

func (s *Stream) skipValue() error {
	first, err := s.token()
	if err != nil {
		return err
	}
	return s.skipRest(first)
}

// skipRest skips the value that began with token. It reads tokens, since the value may be larger than a record.
func (s *Stream) skipRest(token json.Token) (err error) {
	for depth := 0; err == nil; token, err = s.token() {
		switch token {
		case json.Delim('['), json.Delim('{'):
			depth++
		case json.Delim(']'), json.Delim('}'):
			depth--
		}
		if depth == 0 {
			return nil
		}
		if depth > maxNesting {
			return fmt.Errorf("the JSON value exceeds the limit of %d levels", maxNesting)
		}
	}
	return err
}

func (s *Stream) token() (json.Token, error) {
	token, err := s.dec.Token()
	if err != nil {
		return nil, s.fail(err)
	}
	s.advance()
	return token, nil
}

func (s *Stream) value() ([]byte, error) {
	var value json.RawMessage
	if err := s.dec.Decode(&value); err != nil {
		return nil, s.fail(err)
	}
	s.advance()
	s.line -= lineFeeds(value)
	if len(value) > record.MaxBytes {
		return nil, ErrTooLarge
	}
	return value, nil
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
	offset := len(text) - len(bytes.TrimLeft(text, " \t\r\n"))
	// The offset in a decoder's error leaves out the tokens, so find the same error again.
	again, isSyntax := errors.AsType[*json.SyntaxError](json.Unmarshal(text, new(json.RawMessage)))
	if isSyntax && again.Error() == err.Error() {
		offset = max(int(again.Offset)-1, 0)
	}
	s.line += lineFeeds(text[:offset])
	switch {
	case errors.Is(err, s.window.err) && !errors.Is(err, io.EOF):
		return err
	case bytes.HasPrefix(text[offset:], []byte{0}):
		return errNotUTF8
	}
	return explain(err)
}

func lineFeeds(text []byte) uint64 { return uint64(bytes.Count(text, []byte("\n"))) }

// window keeps and limits what a decoder has read but not yet parsed.
type window struct {
	r        io.Reader
	unparsed bytes.Buffer
	err      error // returned by every later Read, since Decoder.More drops errors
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
