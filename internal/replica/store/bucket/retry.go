package bucket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/base/wait"
)

const (
	// firstContactLimit applies while no connection to the store has succeeded, since its endpoint is then probably mistyped.
	firstContactLimit = 15 * time.Second
	warningInterval   = 30 * time.Second
)

// Retrying is a Store that repeats a request after each TransientError. It is for commands: a node's loops retry by themselves.
type Retrying struct {
	store Store
	limit time.Duration
	warnf func(format string, args ...any)

	mu         sync.Mutex // guards the rest, and serializes warnf
	wasReached bool
	hasGivenUp bool // the command is ending, so its cleanup must not wait all over again
	warnedAt   time.Time
}

// NewRetrying returns a store that gives up once a request has made no progress for limit. It reports its waiting to warnf.
func NewRetrying(s Store, limit time.Duration, warnf func(format string, args ...any)) *Retrying {
	return &Retrying{store: s, limit: limit, warnf: warnf}
}

// failures describes a request's failed attempts since its last progress.
type failures struct {
	since  time.Time // zero: there are none
	pauses wait.Backoff
}

// pause waits after a failed attempt. It returns nil if another attempt is due, and otherwise the error of the request.
func (r *Retrying) pause(ctx context.Context, f *failures, err error) error {
	if _, ok := errors.AsType[TransientError](err); !ok || ctx.Err() != nil {
		return err
	}
	if f.since.IsZero() {
		*f = failures{since: time.Now(), pauses: wait.ServiceBackoff()}
	}
	left, err := r.noteFailure(time.Since(f.since), err)
	if err != nil {
		return err
	}
	return wait.Sleep(ctx, min(f.pauses.Next(), left))
}

// noteFailure returns the time that is left for retries, or the error with which the request gives up.
func (r *Retrying) noteFailure(elapsed time.Duration, err error) (left time.Duration, _ error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	limit := r.limit
	if !r.wasReached {
		limit = min(limit, firstContactLimit)
	}
	left = limit - elapsed
	switch {
	case limit == 0:
		return 0, err
	case left <= 0 || r.hasGivenUp:
		r.hasGivenUp = true
		return 0, fmt.Errorf("gave up after retrying for %s: %w", syntax.Duration(limit), err)
	case time.Since(r.warnedAt) >= warningInterval:
		r.warnedAt = time.Now()
		r.warnf("waiting for the store, for up to %s: %v", syntax.Duration(max(left.Round(time.Second), time.Second)), err)
	}
	return left, nil
}

// noteContact notes that the store was reached, unless an attempt's result says otherwise.
func (r *Retrying) noteContact(result error) {
	if e, ok := errors.AsType[*net.OpError](result); ok && e.Op == "dial" {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wasReached = true
}

func (r *Retrying) retry(ctx context.Context, f *failures, attempt func() error) error {
	for {
		err := attempt()
		r.noteContact(err)
		if err == nil {
			return nil
		}
		if err := r.pause(ctx, f, err); err != nil {
			return err
		}
	}
}

// URL implements Store.
func (r *Retrying) URL() string { return r.store.URL() }

// Put implements Store.
func (r *Retrying) Put(ctx context.Context, o Object, body io.ReaderAt) error {
	return r.retry(ctx, new(failures), func() error { return r.store.Put(ctx, o, body) })
}

// Delete implements Store.
func (r *Retrying) Delete(ctx context.Context, name string) error {
	return r.retry(ctx, new(failures), func() error { return r.store.Delete(ctx, name) })
}

// Load implements Store.
func (r *Retrying) Load(ctx context.Context, name string) (data []byte, version string, _ error) {
	err := r.retry(ctx, new(failures), func() (err error) {
		data, version, err = r.store.Load(ctx, name)
		return err
	})
	return data, version, err
}

// Replace implements Store. It also succeeds if the object already has the data, as after an attempt whose response was lost.
func (r *Retrying) Replace(ctx context.Context, name string, data []byte, version string) error {
	err := r.retry(ctx, new(failures), func() error { return r.store.Replace(ctx, name, data, version) })
	if !errors.Is(err, ErrChanged) {
		return err
	}
	switch stored, _, loadErr := r.Load(ctx, name); {
	case loadErr == nil && bytes.Equal(stored, data):
		return nil
	case loadErr != nil && !IsBad(loadErr):
		return loadErr
	}
	return err
}

// Copy implements Copier. It does not retry: some stores fail every copy, and the caller falls back on Get and Put.
func (r *Retrying) Copy(ctx context.Context, from Store, o Object) error {
	c, ok := r.store.(Copier)
	if !ok {
		return errors.ErrUnsupported
	}
	if source, ok := from.(*Retrying); ok {
		from = source.store
	}
	return c.Copy(ctx, from, o)
}

// List implements Store.
func (r *Retrying) List(ctx context.Context, prefix string) iter.Seq2[Object, error] {
	listing := r.store.List(ctx, prefix)
	return func(yield func(Object, error) bool) {
		var f failures
		err := r.retry(ctx, &f, func() error {
			for o, err := range listing {
				if err != nil || !yield(o, nil) {
					return err
				}
				r.noteContact(nil)
				f = failures{}
			}
			return nil
		})
		if err != nil {
			yield(Object{}, err)
		}
	}
}

// Get implements Store. After a failure, the reader continues at its byte offset. The caller verifies the bytes, since the object
// may have been replaced meanwhile.
func (r *Retrying) Get(ctx context.Context, name string, at, size int64) (io.ReadCloser, error) {
	d := &download{r: r, ctx: ctx, name: name, at: at, end: at + size}
	if err := r.retry(ctx, &d.failures, d.open); err != nil {
		return nil, err
	}
	return d, nil
}

// download reads a range of an object, with as many requests as it takes.
type download struct {
	r        *Retrying
	ctx      context.Context //nolint:containedctx // of Get; Read takes none
	name     string
	at, end  int64         // what is left
	body     io.ReadCloser // nil after a failure
	failures failures
}

func (d *download) open() (err error) {
	if d.body == nil {
		d.body, err = d.r.store.Get(d.ctx, d.name, d.at, d.end-d.at)
	}
	return err
}

func (d *download) Read(p []byte) (n int, _ error) {
	if d.at == d.end {
		return 0, io.EOF
	}
	err := d.r.retry(d.ctx, &d.failures, func() (err error) {
		if err := d.open(); err != nil {
			return err
		}
		n, err = d.body.Read(p)
		if err != nil {
			_ = d.Close() // it was only read
		}
		if n == 0 {
			return err
		}
		d.at += int64(n)
		d.failures = failures{}
		return nil
	})
	return n, err
}

func (d *download) Close() error {
	body := d.body
	if body == nil {
		return nil
	}
	d.body = nil
	return body.Close()
}
