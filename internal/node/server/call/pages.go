package call

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/wire/pages"
	"github.com/logd-io/logd/pkg/apierr"
)

// SendPages streams the pages that fill writes. pageBytes is the size that the caller has asked for.
func SendPages[M any](snd *Sender, pageBytes uint32, fill func(*pages.Writer[M]) error) error {
	w := pages.NewWriter(new(M), int(min(pageBytes, pages.MaxBytes)), func(page *M) error { return snd.Send(page) })
	if err := fill(w); err != nil {
		return err
	}
	return w.Close()
}

// OnePage returns all that fill writes as one message, for an older command that accepts at most limit bytes.
func OnePage[M any, P interface {
	*M
	proto.Message
}](command string, limit int, fill func(*pages.Writer[M]) error) (P, error) {
	tooLarge := func(*M) error {
		return apierr.Failed{Why: fmt.Sprintf("the list of topics, cursors and queues exceeds the %s that this version of %s accepts: "+
			"use a logd of the nodes' version", syntax.Size(uint64(limit)), command)}
	}
	whole := P(new(M))
	w := pages.NewWriter(whole, limit+limit/4, tooLarge) // the writer only estimates the size
	if err := fill(w); err != nil {
		return nil, err
	}
	if w.Err() != nil || proto.Size(whole) > limit {
		return nil, tooLarge(whole)
	}
	return whole, nil
}
