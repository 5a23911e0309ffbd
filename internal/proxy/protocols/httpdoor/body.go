package httpdoor

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/internal/base/rpc/rpcserver"
	"github.com/logd-io/logd/internal/wire/recordjson"
	"github.com/logd-io/logd/pkg/apierr"
)

const (
	maxJSONBytes  = 2 << 20  // limits a body that may hold the largest record in base64
	maxLinesBytes = 16 << 20 // limits a body with many records
)

// readBody returns the complete body, or an error if its size exceeds the limit.
func (x *exchange) readBody(limit int) ([]byte, error) {
	// readReserved allocates the length that the client announces.
	if x.r.ContentLength > int64(limit) {
		return nil, rpcserver.TooLarge("the body", x.r.ContentLength, limit)
	}
	if err := x.api.cfg.Admit(x.r.URL.Path); err != nil {
		return nil, err
	}
	// Without the extra byte, a longer body would be stored truncated (X37).
	body, err := x.readDecoded(limit + 1)
	_, isCut := errors.AsType[*http.MaxBytesError](err)
	switch {
	case apierr.ReasonOf(err) == apierr.ReasonOverloaded:
		x.api.refused.WithLabelValues("bodies").Inc()
		return nil, err
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, invalidAs(http.StatusRequestTimeout, "the request did not arrive within %v", x.api.timeout)
	case len(body) > limit && x.isGzipped:
		return nil, rpcserver.TooLarge("the decompressed body", rpcserver.UnknownSize, limit)
	case len(body) > limit, isCut:
		return nil, rpcserver.TooLarge("the body", rpcserver.UnknownSize, limit)
	case err != nil:
		return nil, apierr.Invalid{Field: "body", Why: err.Error()}
	}
	x.conn.mayBeSending.Store(false)
	return body, nil
}

// readReserved reads up to limit bytes of the body, into memory that it has reserved. For a body of unknown length it
// reserves in steps: nothing, the largest record, and then twice as much each time.
func (x *exchange) readReserved(r io.Reader, length int64, limit int) (body []byte, err error) {
	size := int(length) + 1 // to see the end
	if length < 0 {
		size = membudget.SmallBytes
	}
	for len(body) < limit {
		if err := x.reserveBody(size, len(body)); err != nil {
			return nil, err
		}
		body = append(make([]byte, 0, size), body...)
		for len(body) < size {
			n, err := r.Read(body[len(body):size])
			body = body[:len(body)+n]
			if errors.Is(err, io.EOF) {
				return body, nil
			} else if err != nil {
				return nil, err
			}
		}
		size = min(max(2*size, 1<<20+1), limit)
	}
	return body, nil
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
	if bytes.HasPrefix(body, []byte("\x1f\x8b")) {
		return nil, apierr.Invalid{Field: "body", Why: "is compressed: send it with Content-Encoding: gzip"}
	}
	body, err = files.UTF8(body)
	if err != nil {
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
	return x.api.decoding.run(body, func() error {
		if err := recordjson.Decode(body, v); err != nil {
			return apierr.Invalid{Field: "body", Why: err.Error()}
		}
		return nil
	})
}
