package httpdoor

import (
	"cmp"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/logd-io/logd/internal/base/limits/membudget"
	"github.com/logd-io/logd/pkg/apierr"
)

// The memory that package gzip allocates.
const (
	gzipReaderBytes = 64 << 10
	gzipWriterBytes = 1280 << 10
)

// minGzipBytes is the size below which a response fits into one packet anyway.
const minGzipBytes = 1 << 10

// parseContentEncoding notes whether the body of a plain route is compressed. connect-go decodes its own requests.
func (x *exchange) parseContentEncoding() error {
	switch coding := strings.ToLower(strings.Join(x.r.Header["Content-Encoding"], ", ")); coding {
	case "", "identity":
	case "gzip", "x-gzip":
		x.isGzipped = true
	default:
		x.w.Header().Set("Accept-Encoding", "gzip")
		return invalidAs(http.StatusUnsupportedMediaType, "Content-Encoding %.40q is not supported: use gzip, or no compression", coding)
	}
	return nil
}

// readDecoded returns up to limit bytes of the body after decompression.
func (x *exchange) readDecoded(limit int) (body []byte, err error) {
	if !x.isGzipped {
		return x.readReserved(x.r.Body, x.r.ContentLength, limit)
	}
	memory := x.memory.account.Reserve(membudget.Calls)
	defer memory.Release()
	if err := memory.Require(gzipReaderBytes); err != nil {
		return nil, err
	}
	// The input has a limit too, since any amount of it can decompress to nothing.
	z, err := gzip.NewReader(http.MaxBytesReader(nil, x.r.Body, int64(limit)))
	if err == nil {
		body, err = x.readReserved(z, -1, limit)
	}
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = errors.New("the gzip data is incomplete")
	}
	if err != nil && apierr.ReasonOf(err) != apierr.ReasonOverloaded {
		err = fmt.Errorf("%w; with Content-Encoding: gzip, send a whole gzip file, in curl with --data-binary", err)
	}
	return body, err
}

// prefersGzip returns whether an Accept-Encoding header allows gzip, and does not rank identity higher.
func prefersGzip(header string) bool {
	weights := map[string]float64{}
	for item := range strings.SplitSeq(strings.ToLower(header), ",") {
		coding, parameter, _ := strings.Cut(item, ";")
		coding = strings.TrimPrefix(strings.TrimSpace(coding), "x-")
		if coding == "gzip" || coding == "identity" || coding == "*" {
			q := cmp.Or(strings.TrimPrefix(strings.TrimSpace(parameter), "q="), "1")
			weights[coding], _ = strconv.ParseFloat(q, 64) // a malformed weight counts as 0
		}
	}
	weight, ok := weights["gzip"]
	if !ok {
		weight = weights["*"]
	}
	return weight > 0 && weight >= weights["identity"]
}

var gzipWriters = sync.Pool{New: func() any {
	z, _ := gzip.NewWriterLevel(nil, gzip.BestSpeed) // the level is valid
	return z
}}

// compressor returns a writer that compresses the response, or nil if it stays as it is. Call it before writeHeader,
// and closeCompressor after the last write.
//
// Compression is optional, so it takes only spare memory. HTTP/1.0 gets none, because it needs a Content-Length.
func (x *exchange) compressor() *gzip.Writer {
	if x.isHTTP10() || x.r.Method == http.MethodHead || !prefersGzip(strings.Join(x.r.Header["Accept-Encoding"], ",")) {
		return nil
	}
	if !x.memory.call.TrySpare(x.memory.call.Size() + gzipWriterBytes) {
		return nil
	}
	x.w.Header().Set("Content-Encoding", "gzip")
	if tag := x.w.Header().Get("ETag"); tag != "" { // a strong tag promises the same bytes
		x.w.Header().Set("ETag", "W/"+tag)
	}
	z := gzipWriters.Get().(*gzip.Writer)
	z.Reset(x.w)
	return z
}

func closeCompressor(z *gzip.Writer) {
	_ = z.Close() // fails only when the client has gone
	gzipWriters.Put(z)
}
