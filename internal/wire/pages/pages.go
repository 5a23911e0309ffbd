// Package pages sends a message whose lists may be of any length as a stream of small messages of the same type.
// The first page has the other fields too. The regular end of the stream says that no page is missing.
package pages

import (
	"cmp"
	"errors"
	"io"
)

const (
	// MaxBytes is the size at which a page is full by default. Its last row may exceed it.
	MaxBytes = 256 << 10
	// rowOverhead is the usual size of a row's tag and length.
	rowOverhead = 3
)

// Writer fills pages of type M, and sends them.
type Writer[M any] struct {
	page        *M
	size, limit int
	send        func(*M) error
	err         error
}

// NewWriter returns a Writer that begins with the given page. A page is full at limit bytes; 0 means MaxBytes.
func NewWriter[M any](first *M, limit int, send func(*M) error) *Writer[M] {
	return &Writer[M]{page: first, limit: cmp.Or(limit, MaxBytes), send: send}
}

// Page returns the page to which the caller adds a row of that size. It sends a full page first.
func (w *Writer[M]) Page(rowBytes int) *M {
	if w.size >= w.limit {
		w.err = w.Close()
		w.page = new(M)
		w.size = 0
	}
	w.size += rowBytes + rowOverhead
	return w.page
}

// Err returns the first error of a send. Later pages are dropped.
func (w *Writer[M]) Err() error { return w.err }

// Close sends the last page, unless a send has failed.
func (w *Writer[M]) Close() error {
	// A page after a lost one could make an incomplete message look whole.
	if w.err != nil {
		return w.err
	}
	return w.send(w.page)
}

// CloseRequest is Close for a client, which also ends its side of the stream. If the server has ended the call, the
// result is nil, and the stream's Recv returns the reason.
func (w *Writer[M]) CloseRequest(stream interface{ CloseSend() error }) error {
	if err := w.Close(); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	return stream.CloseSend()
}

// Source returns the next page, or io.EOF after the last.
type Source[M any] func() (*M, error)

// Each passes first and then the rest of the pages to use, until the first error.
func Each[M any](first *M, rest Source[M], use func(*M) error) (err error) {
	for page := first; err == nil; page, err = rest() {
		if err := use(page); err != nil {
			return err
		}
	}
	if errors.Is(err, io.EOF) {
		return nil
	}
	return err
}

// Join returns the whole message. merge adds a page to it.
func Join[M any](from Source[M], merge func(whole, page *M)) (*M, error) {
	first, err := from()
	if err != nil {
		return nil, err
	}
	whole := new(M)
	if err := Each(first, from, func(page *M) error { merge(whole, page); return nil }); err != nil {
		return nil, err
	}
	return whole, nil
}
