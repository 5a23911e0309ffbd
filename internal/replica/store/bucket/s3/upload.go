package s3

import (
	"crypto/sha256"
	"errors"
	"hash"
	"io"

	"github.com/logd-io/logd/internal/replica/store/bucket"
)

var errWrongBody = finalf("%w: the data to upload has another size or SHA-256 than expected; check its source", bucket.ErrCorrupt)

// upload is the body of a request. It withholds the last bytes unless the hash is right, so that even a store that verifies no
// checksum sees an incomplete request, and keeps the old object.
type upload struct {
	x    *exchange
	r    request
	sum  hash.Hash
	sent int64
}

func newUpload(x *exchange, r request) *upload { return &upload{x: x, r: r, sum: sha256.New()} }

func (u *upload) Read(p []byte) (int, error) {
	left := u.r.Size - u.sent
	if left == 0 {
		return 0, io.EOF
	}
	p = p[:min(int64(len(p)), left)]
	n, err := u.r.body.ReadAt(p, u.sent)
	u.sum.Write(p[:n])
	switch {
	case n < len(p) && !errors.Is(err, io.EOF):
		err = finalf("read the data to upload: %w", err)
	case n < len(p), int64(n) == left && string(u.sum.Sum(nil)) != u.r.Hash:
		err = errWrongBody
	default:
		u.sent += int64(n)
		u.x.watchdog.Reset(stallTimeout)
		u.x.store.metrics.uploaded.Add(float64(n))
		return n, nil
	}
	u.x.cancel(err) // the transport may report another error
	return 0, err
}
