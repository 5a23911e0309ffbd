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
	"sync"
	"time"
	"unicode/utf8"

	"github.com/logd-io/logd/internal/textfile"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	maxJSONBytes   = 2 << 20  // limits a body that may hold the largest record in base64
	maxLinesBytes  = 16 << 20 // limits a body of JSON lines
	maxBodiesBytes = 64 << 20 // limits the bodies of all requests in progress together
)

// bodyBudget bounds the bytes of request bodies in memory, in total and for each caller.
type bodyBudget struct {
	callerLimit int

	mu       sync.Mutex
	total    int            // guarded by mu
	byCaller map[string]int // without entries for 0; guarded by mu
}

// take counts n bytes for caller, and returns false if they do not fit.
func (b *bodyBudget) take(caller string, n int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.total+n > maxBodiesBytes || b.byCaller[caller]+n > b.callerLimit {
		return false
	}
	b.total += n
	b.byCaller[caller] += n
	return true
}

// release releases n bytes that take has counted.
func (b *bodyBudget) release(caller string, n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.total -= n
	if b.byCaller[caller] -= n; b.byCaller[caller] == 0 {
		delete(b.byCaller, caller)
	}
}

// countedBody reads the body of an exchange, and charges its bytes to the budget as they arrive. So a client cannot use
// up the budget just by announcing a large Content-Length.
type countedBody struct{ *exchange }

var errBodyBudget = apierr.Overloaded{RetryAfter: time.Second, Why: "the proxy has reached its memory limit for the bodies of HTTP requests"}

func (c countedBody) Read(b []byte) (int, error) {
	n, err := c.r.Body.Read(b)
	if !c.door.bodies.take(c.caller, n) {
		return 0, errBodyBudget
	}
	c.bodyBytes += n
	return n, err
}

// readBody returns the complete body, or an error if its size exceeds the limit.
func (x *exchange) readBody(limit int) ([]byte, error) {
	if x.r.ContentLength > int64(limit) {
		return nil, tooLarge("the body", limit)
	}
	if err := x.door.cfg.Admit(x.r.URL.Path); err != nil {
		return nil, err
	}
	body, err := io.ReadAll(io.LimitReader(countedBody{x}, int64(limit)+1))
	switch {
	case errors.Is(err, errBodyBudget):
		return nil, x.refuse("bodies", err)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, invalidAs(http.StatusRequestTimeout, "the request did not arrive within %v", x.door.timeout)
	case err != nil:
		return nil, apierr.Invalid{Field: "body", Why: err.Error()}
	case len(body) > limit:
		return nil, tooLarge("the body", limit)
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

// readText returns the body converted to UTF-8, since editors also write other encodings (see textfile.UTF8).
func (x *exchange) readText(limit int) ([]byte, error) {
	body, err := x.readBody(limit)
	if err != nil {
		return nil, err
	}
	if body, err = textfile.UTF8(body); err != nil {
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
