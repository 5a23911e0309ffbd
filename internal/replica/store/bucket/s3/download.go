package s3

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"

	"github.com/logd-io/logd/internal/replica/store/bucket"
)

// Get implements bucket.Store. It makes one request, and another for the rest whenever a response is cut.
func (s *Store) Get(ctx context.Context, name string, at, size int64) (io.ReadCloser, error) {
	d := &download{store: s, r: request{op: opGet, Object: bucket.Object{Name: name}}, at: at, end: at + size}
	if at < 0 || d.end <= at {
		return nil, s.explain(d.r, finalf("%d bytes at offset %d are not a range", size, at))
	}
	d.resume = func() {
		d.r.header = http.Header{"Range": {fmt.Sprintf("bytes=%d-%d", d.at, d.end-1)}}
		d.x, d.err = s.open(ctx, d.r, d.accept)
	}
	d.resume()
	if d.err != nil {
		return nil, d.err
	}
	return d, nil
}

type download struct {
	store   *Store
	r       request
	at, end int64 // what is left
	etag    string
	resume  func()
	x       *exchange // nil between responses
	cuts    int       // since the last byte
	err     error     // of all further reads
}

// accept checks that the next byte of x is the one at d.at, in the same object as before.
func (d *download) accept(x *exchange) error {
	etag, err := x.etag()
	if err != nil {
		return err
	}
	// A resumed read would otherwise join the bytes of two objects.
	if d.etag != "" && etag != d.etag {
		return finalf("the object was replaced while it was read; try again")
	}
	d.etag = etag
	// A store that ignores Range sends the whole object.
	var first int64
	size := x.response.ContentLength
	if got := x.response.Header.Get("Content-Range"); got != "" || x.response.StatusCode != http.StatusOK {
		size = -1 // it may be given as *
		if n, _ := fmt.Sscanf(got, "bytes %d-%d/%d", &first, new(int64), &size); n < 2 || first != d.at {
			return notS3(fmt.Sprintf("has the range %.60q instead of one from %d", got, d.at))
		}
	}
	if size >= 0 && size < d.end {
		return finalf("%w: it has %d bytes instead of at least %d", bucket.ErrCorrupt, size, d.end)
	}
	_, err = io.CopyN(io.Discard, x, d.at-first)
	return err
}

func (d *download) Read(p []byte) (n int, err error) {
	for n == 0 && len(p) > 0 && d.err == nil {
		if d.x == nil {
			d.resume()
			continue
		}
		n, err = d.x.Read(p[:min(int64(len(p)), d.end-d.at)])
		if n > 0 {
			d.at += int64(n)
			d.cuts = 0
		}
		if d.at == d.end {
			d.finish(nil)
			d.err = io.EOF
		} else if err != nil {
			d.finish(err)
			d.cuts++
			if d.cuts == maxAttempts {
				d.err = d.store.explain(d.r, err)
			}
		}
	}
	if n > 0 {
		return n, nil
	}
	return 0, d.err
}

func (d *download) finish(err error) {
	if d.x != nil {
		d.x.finish(err)
		d.x = nil
	}
}

func (d *download) Close() error {
	d.finish(nil)
	d.err = fs.ErrClosed
	return nil
}
