package httpdoor

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"unicode/utf8"

	"github.com/logd-io/logd/internal/files"
	"github.com/logd-io/logd/internal/limits/membudget"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	maxJSONBytes  = 2 << 20  // limits a body that may hold the largest record in base64
	maxLinesBytes = 16 << 20 // limits a body of JSON lines
)

// readBody returns the complete body, or an error if its size exceeds the limit.
func (x *exchange) readBody(limit int) ([]byte, error) {
	if x.r.ContentLength > int64(limit) {
		return nil, tooLarge("the body", limit)
	}
	if err := x.door.cfg.Admit(x.r.URL.Path); err != nil {
		return nil, err
	}
	body, err := x.readReserved(limit + 1)
	switch {
	case apierr.ReasonOf(err) == apierr.ReasonOverloaded:
		x.door.refused.WithLabelValues("bodies").Inc()
		return nil, err
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, invalidAs(http.StatusRequestTimeout, "the request did not arrive within %v", x.door.timeout)
	case err != nil:
		return nil, apierr.Invalid{Field: "body", Why: err.Error()}
	case len(body) > limit:
		return nil, tooLarge("the body", limit)
	}
	return body, nil
}

// readReserved reads up to limit bytes of the body, into memory that it has reserved. For a body of unknown length it
// reserves in steps: nothing, the largest record, and then twice as much each time.
func (x *exchange) readReserved(limit int) (body []byte, err error) {
	size := int(x.r.ContentLength) + 1 // to see the end
	if x.r.ContentLength < 0 {
		size = membudget.SmallBytes
	}
	for ; len(body) < limit; size = min(max(2*size, 1<<20+1), limit) {
		if err := x.reserveBody(size, len(body)); err != nil {
			return nil, err
		}
		for body = append(make([]byte, 0, size), body...); len(body) < size; {
			n, err := x.r.Body.Read(body[len(body):size])
			if body = body[:len(body)+n]; errors.Is(err, io.EOF) {
				return body, nil
			} else if err != nil {
				return nil, err
			}
		}
	}
	return body, nil
}

// discardBody reads the body of a refused request, if its size is moderate. Many clients send the complete request
// before they read, and would otherwise see a broken connection or a reset stream in place of the answer.
func (x *exchange) discardBody() {
	if x.r.Header.Get("Expect") == "" && x.r.ContentLength <= 2*maxLinesBytes {
		_, _ = io.CopyN(io.Discard, x.r.Body, x.r.ContentLength) // the refusal stands anyway
	}
}

// mediaTypeOf returns the Content-Type of r in lower case, without parameters.
func mediaTypeOf(r *http.Request) string {
	mediaType, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";")
	return strings.ToLower(strings.TrimSpace(mediaType))
}

// readText returns the body converted to UTF-8, since editors also write other encodings (see files.UTF8).
func (x *exchange) readText(limit int) ([]byte, error) {
	body, err := x.readBody(limit)
	if err != nil {
		return nil, err
	}
	if body, err = files.UTF8(body); err != nil {
		return nil, apierr.Invalid{Field: "body", Why: err.Error()}
	}
	return body, nil
}

// readJSON decodes the body into v, whatever its Content-Type, since curl -d labels every body as a form.
// An empty body leaves v as it is.
func (x *exchange) readJSON(v any) error {
	body, err := x.readText(maxJSONBytes)
	if err != nil || len(bytes.TrimSpace(body)) == 0 {
		return err
	}
	return x.door.decoding.run(body, func() error {
		if err := decodeJSON(body, v); err != nil {
			return apierr.Invalid{Field: "body", Why: err.Error()}
		}
		return nil
	})
}

// decodeJSON decodes text, which must be one value without unknown fields, into v.
func decodeJSON(text []byte, v any) error {
	if !utf8.Valid(text) || bytes.IndexByte(text, 0) >= 0 {
		return errors.New("the text is not UTF-8")
	}
	dec := json.NewDecoder(bytes.NewReader(text))
	dec.DisallowUnknownFields()
	err := dec.Decode(v)
	if typeErr, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		if typeErr.Field == "" {
			return fmt.Errorf("write an object, not a JSON %.40s", typeErr.Value)
		}
		return fmt.Errorf("%s cannot be a JSON %.40s", typeErr.Field, typeErr.Value)
	}
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("the JSON value is incomplete")
	case err != nil:
		return fmt.Errorf("%.200s", strings.TrimPrefix(err.Error(), "json: "))
	case len(bytes.TrimSpace(text[dec.InputOffset():])) > 0:
		return errors.New("text follows the JSON value (curl -d joins the lines of a file; --data-binary keeps them)")
	}
	return nil
}
