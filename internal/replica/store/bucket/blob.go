package bucket

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"

	"github.com/klauspost/compress/zstd"
)

// Describe returns the description of an object with that data.
func Describe(name string, data []byte) Object {
	sum := sha256.Sum256(data)
	return Object{name, int64(len(data)), string(sum[:])}
}

// CopyTo writes a whole object to w, and returns ErrCorrupt unless it had o's hash.
func CopyTo(ctx context.Context, s Store, w io.Writer, o Object) error {
	body, err := s.Get(ctx, o.Name, 0, o.Size)
	if err != nil {
		return err
	}
	defer body.Close()
	sum := sha256.New()
	if _, err := io.CopyN(io.MultiWriter(sum, w), body, o.Size); err != nil {
		return err
	}
	if string(sum.Sum(nil)) != o.Hash {
		return fmt.Errorf("%s/%s: %w: it has another SHA-256", s.URL(), o.Name, ErrCorrupt)
	}
	return nil
}

// IsBad reports whether err is about the object itself, so that a retry would not help.
func IsBad(err error) bool { return errors.Is(err, ErrNotFound) || errors.Is(err, ErrCorrupt) }

// partBytes bounds the memory for a blob. Multipart uploads would do too, but a crash leaves theirs invisibly behind.
const partBytes = 8 << 20

// Blob is a zstd stream of any length, cut into objects.
type Blob []Part

// Part is an object of a Blob.
type Part struct {
	Name   string `json:"name"`
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256"`
}

// Object returns p's description.
func (p Part) Object() Object {
	sum, _ := hex.DecodeString(p.SHA256) // no object has a malformed hash
	return Object{p.Name, p.Size, string(sum)}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// writeBlob uploads what write produces. A name includes the hash, so no retry or other cluster overwrites a part with other bytes.
func writeBlob(ctx context.Context, s Store, prefix string, write func(io.Writer) error) (blob Blob, _ error) {
	var part []byte
	flush := func() error {
		o := Describe("", part)
		o.Name = fmt.Sprintf("%s-%d-%.16x", prefix, len(blob), o.Hash)
		blob = append(blob, Part{o.Name, o.Size, hex.EncodeToString([]byte(o.Hash))})
		body := bytes.NewReader(part)
		part = nil // a failed request may still read it
		return s.Put(ctx, o, body)
	}
	z, err := zstd.NewWriter(writerFunc(func(p []byte) (_ int, err error) {
		if len(part)+len(p) > partBytes {
			err = flush()
		}
		part = append(part, p...)
		return len(p), err
	}), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(256<<10))
	if err == nil {
		err = write(z)
	}
	if err == nil {
		err = z.Close()
	}
	if err == nil {
		err = flush()
	}
	return blob, err
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// Read passes the stream to read. Each part is verified before read sees any of it.
func (b Blob) Read(ctx context.Context, s Store, read func(io.Reader) error) error {
	var part bytes.Buffer
	var failed error
	z, err := zstd.NewReader(readerFunc(func(p []byte) (int, error) {
		if failed == nil && part.Len() == 0 && len(b) > 0 {
			failed = CopyTo(ctx, s, &part, b[0].Object())
			b = b[1:]
		}
		if failed != nil {
			return 0, failed
		}
		return part.Read(p)
	}), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(partBytes))
	if err != nil {
		return err
	}
	defer z.Close()
	err = read(z)
	// The store's own error counts, since callers must tell an outage from a bad object.
	if failed != nil {
		return failed
	}
	return err
}
