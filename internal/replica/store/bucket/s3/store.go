// Package s3 is a bucket.Store on Amazon S3, or on a store with the same API. DESIGN.md says what it assumes of one.
package s3

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/logd-io/logd/internal/replica/store/bucket"
)

// Store is a bucket.Store.
type Store struct {
	location
	transport *http.Transport
	keys      *keyring
	metrics   metrics
	pause     time.Duration // before the first retry
	kmsKey    string
	warnings  []string

	// What the store's responses have shown.
	isGoogle, wantsBareETags atomic.Bool
}

// Open checks the options and reads their files. It makes no request.
func Open(o Options) (_ *Store, err error) {
	s := &Store{pause: firstPause}
	s.location, err = o.locate()
	if err != nil {
		return nil, err
	}
	s.kmsKey, err = parseKMSKey(o.KMSKey)
	if err != nil {
		return nil, err
	}
	if s.variable != "" {
		s.warnf("the bucket's endpoint is %s, from %s; set the endpoint to confirm it, or to %s for Amazon S3", s.endpoint, s.variable, globalHost)
	}
	s.isGoogle.Store(strings.HasSuffix(s.base.Hostname(), ".googleapis.com"))
	s.transport = newTransport()
	err = s.trust(o.CAFile)
	if err == nil {
		s.keys, err = s.newKeyring(o)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.URL(), err)
	}
	s.metrics = newMetrics(o.Registerer)
	return s, nil
}

// Warnings returns what an operator should know about the AWS_* variables, which may be meant for another program.
func (s *Store) Warnings() []string { return s.warnings }

func (s *Store) warnf(format string, a ...any) {
	s.warnings = append(s.warnings, fmt.Sprintf(format, a...))
}

// Close closes the connections. The caller ends its calls first.
func (s *Store) Close() error {
	s.transport.CloseIdleConnections()
	return nil
}

// Put implements bucket.Store. A body that differs from o is bucket.ErrCorrupt.
func (s *Store) Put(ctx context.Context, o bucket.Object, body io.ReaderAt) error {
	return s.write(ctx, request{op: opPut, Object: o, body: body})
}

func checksum(o bucket.Object) string { return base64.StdEncoding.EncodeToString([]byte(o.Hash)) }

func (s *Store) write(ctx context.Context, r request) error {
	if r.Size <= 0 && r.Hash != emptyHash { // no upload would verify it
		return s.explain(r, errWrongBody)
	}
	r.header = http.Header{"Content-Type": {"application/octet-stream"}}
	return s.call(ctx, r, func(x *exchange) error {
		if _, err := x.etag(); err != nil {
			return err
		}
		return x.checkEncrypted()
	})
}

// Load implements bucket.Store.
func (s *Store) Load(ctx context.Context, name string) (data []byte, version string, _ error) {
	err := s.call(ctx, request{op: opLoad, Object: bucket.Object{Name: name}}, func(x *exchange) (err error) {
		version, err = x.version()
		if err != nil {
			return err
		}
		data, err = io.ReadAll(io.LimitReader(x, bucket.MaxLoadBytes+1))
		if len(data) > bucket.MaxLoadBytes {
			return finalf("%w: it exceeds the limit of %d bytes; check that no other program writes to this prefix", bucket.ErrCorrupt, bucket.MaxLoadBytes)
		}
		return err
	})
	if err != nil {
		return nil, "", err
	}
	return data, version, nil
}

// Delete implements bucket.Store.
func (s *Store) Delete(ctx context.Context, name string) error {
	err := s.call(ctx, request{op: opDelete, Object: bucket.Object{Name: name}}, func(x *exchange) error {
		// A web page with the status 200 must not pass for a deletion, or a purge would be confirmed too early.
		if n, _ := x.Read(make([]byte, 1)); n > 0 {
			return notS3("has a body")
		}
		return nil
	})
	if errors.Is(err, bucket.ErrNotFound) {
		return nil
	}
	return err
}

// Copy makes the store copy an object from another prefix or bucket, with the credentials of s. It verifies the copy, and deletes
// one that is corrupt or lacks the KMS key. It returns errors.ErrUnsupported unless from is another place at the same endpoint.
func (s *Store) Copy(ctx context.Context, from bucket.Store, o bucket.Object) error {
	src, ok := from.(*Store)
	if !ok || src.endpoint != s.endpoint || src.URL() == s.URL() {
		return fmt.Errorf("copy from %s to %s inside the store: %w", from.URL(), s.URL(), errors.ErrUnsupported)
	}
	var sum string
	r := request{op: opCopy, Object: bucket.Object{Name: o.Name}, source: s3utils.EncodePath("/" + src.bucket + "/" + src.prefix + o.Name)}
	err := s.call(ctx, r, func(x *exchange) error {
		var result struct{ ChecksumSHA256 string }
		if err := x.decode("CopyObjectResult", &result); err != nil {
			return err
		}
		sum = result.ChecksumSHA256
		return x.checkEncrypted()
	})
	if err == nil && sum != checksum(o) { // some stores report none
		err = bucket.CopyTo(ctx, s, io.Discard, o)
	}
	if errors.Is(err, bucket.ErrCorrupt) || errors.Is(err, bucket.ErrNotEncrypted) {
		err = errors.Join(err, s.Delete(ctx, o.Name))
	}
	if err != nil {
		return fmt.Errorf("from %s: %w", src.URL(), err)
	}
	return nil
}

// List implements bucket.Store.
func (s *Store) List(ctx context.Context, prefix string) iter.Seq2[bucket.Object, error] {
	// The request outlives a loop over the sequence, so that the next loop continues at the failed page.
	r := request{op: opList, Object: bucket.Object{Name: prefix}, query: url.Values{"list-type": {"2"}, "prefix": {s.prefix + prefix}}}
	return func(yield func(bucket.Object, error) bool) {
		for {
			var p page
			if err := s.call(ctx, r, func(x *exchange) error { return p.read(x, r.query) }); err != nil {
				yield(bucket.Object{}, err)
				return
			}
			for _, c := range p.Contents {
				isFolder := c.Size == 0 && strings.HasSuffix(c.Key, "/") // as consoles make them
				if !isFolder && !yield(bucket.Object{Name: c.Key[len(s.prefix):], Size: c.Size}, nil) {
					return
				}
			}
			if !p.IsTruncated {
				return
			}
			r.query.Set("continuation-token", p.NextContinuationToken)
		}
	}
}

type page struct {
	IsTruncated           bool
	NextContinuationToken string
	Contents              []struct {
		Key  string
		Size int64
	}
}

func (p *page) read(x *exchange, query url.Values) error {
	*p = page{} // an earlier attempt may have filled a part
	if err := x.decode("ListBucketResult", p); err != nil {
		return err
	}
	// Callers take an object that a listing lacks for missing, so a partial listing must fail.
	if next := p.NextContinuationToken; p.IsTruncated && (next == "" || next == query.Get("continuation-token")) {
		return finalf("the listing is incomplete, but names no next page; use a store that supports ListObjectsV2")
	}
	for _, c := range p.Contents {
		if !strings.HasPrefix(c.Key, query.Get("prefix")) {
			return notS3(fmt.Sprintf("lists %.100q, which has another prefix", c.Key))
		}
	}
	return nil
}
