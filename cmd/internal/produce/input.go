package produce

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/recordjson"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// Input yields the records to append. An error ends it.
type Input iter.Seq2[Item, error]

// Item is a record of an Input.
type Item struct {
	recordjson.Line
	origin origin
}

// origin tells the user where a record comes from, as in "line 7".
type origin struct {
	unit   string
	number uint64
	line   uint64 // where a unit that may span lines begins; 0: none
}

func (o origin) String() string {
	if o.line > 0 {
		return fmt.Sprintf("line %d, %s %d", o.line, o.unit, o.number)
	}
	return fmt.Sprintf("%s %d", o.unit, o.number)
}

// piece is the input for one record. It is parsed only if needed, so -skip can pass a bad one.
type piece struct {
	origin origin
	parse  func() (recordjson.Line, error) // valid until the next piece
}

// pieces yields the pieces of an input. An error ends it, and comes with an origin.
type pieces iter.Seq2[piece, error]

// Format is the form of the input.
type Format string

const (
	Auto      Format = ""          // Text, except that plain lines keep their carriage returns, on which scripts may rely
	Text      Format = "text"      // each line is a value
	Raw       Format = "raw"       // Text without any decoding
	JSON      Format = "json"      // each line describes a record
	Array     Format = "array"     // each element of a JSON array is a value
	Documents Format = "documents" // each JSON document is a value
	CSV       Format = "csv"       // each row is a value, as a JSON object
)

// SpansLines returns whether the format's own syntax, and not a delimiter, ends a record.
func (f Format) SpansLines() bool { return f == Array || f == Documents || f == CSV }

// MaxJSONLine limits a line that describes a record. JSON needs up to six bytes for one byte of a value.
const MaxJSONLine = 8 << 20

var (
	errTooLarge = fmt.Errorf("it exceeds the record limit of %d bytes; split it, or store it elsewhere and append its address", record.MaxBytes)
	errLongJSON = fmt.Errorf("it exceeds the limit of %d bytes for a line of JSON; write one record per line, of at most %d bytes", MaxJSONLine, record.MaxBytes)
)

// Parser turns input into records.
type Parser struct {
	Format       Format
	Delimiter    string // what ends a line; empty: a line feed
	Key          string // for records that have no other key
	KeySeparator string // if set, what precedes it in a line is the key
	ArrayField   string // for Array: the field of each document that holds the array; empty: the document is one
	Table        Table  // for CSV
	Fields       recordjson.Fields
	Headers      []*logv1.Header // added to each record
	Skip         uint64          // how many records to leave out at the beginning
	Warnf        func(format string, args ...any)
}

// Values returns an Input with a record for each value.
func (p Parser) Values(values []string) Input {
	return p.records(p.numbered("argument", func(yield func([]byte, error) bool) {
		for _, value := range values {
			if !yield([]byte(value), nil) {
				return
			}
		}
	}))
}

// Files returns an Input with a record for each file, byte for byte. The name "-" stands for stdin.
func (p Parser) Files(names []string, stdin io.Reader) Input {
	return p.records(p.numbered("file", func(yield func([]byte, error) bool) {
		for _, name := range names {
			content, err := ReadValue(name, stdin)
			if errors.Is(err, errTooLarge) {
				err = fmt.Errorf("%w. For a record per line, write <FILE in place of -file FILE", err)
			}
			if err != nil {
				err = fmt.Errorf("%s: %w", name, files.Cause(err))
			}
			if !yield(content, err) {
				return
			}
		}
	}))
}

// ReadValue returns the bytes of a file, or of r if the name is "-".
func ReadValue(name string, r io.Reader) ([]byte, error) {
	if name != "-" {
		f, err := os.Open(name)
		if err != nil {
			return nil, err
		}
		defer f.Close()
		r = f
	}
	// The extra byte tells a file that is too large from one at the limit, so that no value is silently cut.
	content, err := io.ReadAll(io.LimitReader(r, record.MaxBytes+1))
	if len(content) > record.MaxBytes {
		return nil, errTooLarge
	}
	return content, err
}

// Read returns an Input with a record for each line, row, document or array element of r. It holds about one of them in memory.
func (p Parser) Read(r io.Reader) Input {
	return func(yield func(Item, error) bool) {
		var isMarked bool
		var err error
		if p.Format != Raw {
			r, isMarked, err = decode(r)
		}
		isPlain := p.Format == Auto && p.KeySeparator == "" && !p.isJSON()
		switch {
		case err != nil:
			yield(Item{}, err)
		case p.Format == CSV:
			p.records(p.rows(r))(yield)
		case p.Format == Array, p.Format == Documents:
			p.records(p.documents(r))(yield)
		default:
			if isPlain && isMarked { // binary values may begin like a mark
				p.Warnf("the input begins with a byte-order mark, so it is read as text; -input raw keeps every byte")
			}
			isVerbatim := p.Format == Raw || p.Delimiter != ""
			lines := p.lines(r, isVerbatim || isPlain && !isMarked)
			if !isVerbatim && !p.isJSON() { // where JSON is needed, a fragment is an error
				lines = p.warnOfFragments(lines)
			}
			p.records(p.numbered("line", lines))(yield)
		}
	}
}

func (p Parser) isJSON() bool { return p.Format == JSON || p.Fields != recordjson.Fields{} }

// lines yields each line of r without its end. A line is valid until the next one.
func (p Parser) lines(r io.Reader, keepCR bool) iter.Seq2[[]byte, error] {
	delimiter := []byte(cmp.Or(p.Delimiter, "\n"))
	limit, errTooLong := record.MaxBytes, errTooLarge
	if p.Format == JSON {
		limit, errTooLong = MaxJSONLine, errLongJSON
	}
	return func(yield func([]byte, error) bool) {
		scanner := bufio.NewScanner(r)
		scanner.Buffer(make([]byte, 0, 64<<10), limit+len("\r")+len(delimiter))
		scanner.Split(func(data []byte, atEOF bool) (int, []byte, error) {
			if i := bytes.Index(data, delimiter); i >= 0 {
				return i + len(delimiter), data[:i], nil
			}
			if atEOF && len(data) > 0 && scanner.Err() == nil { // a failed read may have cut the last line
				return len(data), data, nil
			}
			return 0, nil, nil
		})
		mayWarn := p.Format != Raw && p.Delimiter == ""
		for n := 1; scanner.Scan(); n++ {
			line := scanner.Bytes()
			if !keepCR {
				line = bytes.TrimSuffix(line, []byte("\r"))
			}
			if len(line) > limit {
				yield(nil, errTooLong)
				return
			}
			if mayWarn && oddity(line) != "" {
				p.Warnf("line %d %s. If the bytes are right, -input raw hides this warning", n, oddity(line))
				mayWarn = false
			}
			if !yield(line, nil) {
				return
			}
		}
		if err := scanner.Err(); errors.Is(err, bufio.ErrTooLong) {
			yield(nil, errTooLong)
		} else if err != nil {
			yield(nil, err)
		}
	}
}

// isNotUTF8 describes a line that fails isText.
const isNotUTF8 = "is not UTF-8: if it is text, save it as UTF-8, or convert it with iconv"

// isText returns whether a line is UTF-8. Zero bytes are valid in it, but come from other encodings or binary data.
func isText(line []byte) bool { return utf8.Valid(line) && bytes.IndexByte(line, 0) < 0 }

// oddity returns what suggests that a line was saved with another encoding or line end, or "".
func oddity(line []byte) string {
	switch {
	case !isText(line):
		return isNotUTF8
	case bytes.IndexByte(bytes.TrimRight(line, "\r"), '\r') >= 0:
		return `contains carriage returns: if they separate records, use -delimiter '\r'`
	case bytes.HasSuffix(line, []byte("\r")):
		return "ends with a carriage return, which stays in the record: -input text removes Windows line ends"
	}
	return ""
}

// numbered yields a piece for each text. The unit is what the user calls one of them.
func (p Parser) numbered(unit string, texts iter.Seq2[[]byte, error]) pieces {
	return func(yield func(piece, error) bool) {
		at := origin{unit: unit}
		for text, err := range texts {
			at.number++
			if unit == "line" && err == nil && p.isFiller(text) {
				continue
			}
			if unit == "line" && at.number == 1 && errors.Is(err, errTooLarge) { // many exports are one line
				err = fmt.Errorf("%w. For a record per element of a JSON array, use -input array", err)
			}
			if !yield(piece{at, func() (recordjson.Line, error) { return p.parse(text) }}, err) {
				return
			}
		}
	}
}

// records parses the pieces after the first p.Skip.
func (p Parser) records(all pieces) Input {
	return func(yield func(Item, error) bool) {
		var skipped uint64
		for next, err := range all {
			var line recordjson.Line
			switch {
			case err != nil:
			case skipped < p.Skip:
				skipped++
				continue
			default:
				line, err = p.complete(next)
			}
			if err != nil {
				yield(Item{}, fmt.Errorf("%s: %w", next.origin, err))
				return
			}
			if !yield(Item{line, next.origin}, nil) {
				return
			}
		}
		// This is not the input of the interrupted import, and success would hide that nothing was appended.
		if skipped < p.Skip {
			yield(Item{}, fmt.Errorf("-skip %d exceeds the %d records of the input", p.Skip, skipped))
		}
	}
}

// isFiller returns whether a line is blank, in a format in which it cannot be a record.
func (p Parser) isFiller(line []byte) bool {
	return len(bytes.TrimSpace(line)) == 0 && (p.isJSON() || !bytes.Contains(line, []byte(p.KeySeparator)))
}

func (p Parser) parse(text []byte) (line recordjson.Line, err error) {
	switch {
	case p.isJSON():
		return p.parseJSON(files.TrimMark(text))
	case p.KeySeparator != "":
		key, value, found := bytes.Cut(bytes.Clone(text), []byte(p.KeySeparator))
		if !found {
			return line, fmt.Errorf("%.40q lacks the key separator %q; for a record without a key, begin with the separator", text, p.KeySeparator)
		}
		line.Record = &logv1.Record{Key: key, Value: value}
	default:
		// The scanner overwrites text while the record is still in flight.
		line.Record = &logv1.Record{Value: bytes.Clone(text)}
	}
	return line, nil
}

// complete parses a piece, and adds the key and the headers that all records share.
func (p Parser) complete(next piece) (recordjson.Line, error) {
	line, err := next.parse()
	if err != nil {
		return line, err
	}
	r := line.Record
	if len(r.Key) == 0 {
		r.Key = []byte(p.Key)
	}
	r.Headers = append(r.Headers, p.Headers...)
	// The server checks the exact limit. A much larger message would break the stream before the last acknowledgements.
	if (p.Format == JSON || p.Format.SpansLines()) && proto.Size(r) > record.MaxProduceBatch {
		return line, errTooLarge
	}
	return line, nil
}

func (p Parser) parseJSON(text []byte) (line recordjson.Line, err error) {
	if p.Format == JSON {
		line, err = recordjson.ParseLine(text)
	} else {
		line, err = p.Fields.Line(text)
	}
	text = bytes.TrimSpace(text)
	switch {
	case err == nil:
		return line, nil
	case bytes.HasPrefix(text, []byte("[")):
		return line, fmt.Errorf("%w; for a JSON array, use -input array", err)
	case string(text) == "{" && p.Format != JSON:
		return line, fmt.Errorf("%w; for indented JSON, use -input documents", err)
	case string(text) == "{":
		return line, fmt.Errorf("%w; 'jq -c .' puts each value on one line, and -input documents stores each as it is", err)
	case p.Format == JSON:
		return line, fmt.Errorf("%w; %s. To store each line as it is, use -input text", err, recordjson.Form)
	case !bytes.HasPrefix(text, []byte("{")) && bytes.ContainsAny(text, usualSeparators):
		return line, fmt.Errorf("%w; for CSV, use -input csv", err)
	}
	return line, err
}
