package export

import (
	"bytes"
	"errors"
	"iter"
	"slices"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/row"
	"github.com/logd-io/logd/internal/wire/record"
)

// Files, and the plans that nodes send, carry consumers as items of less than 1 MiB. export.go draws them.
const (
	itemQueue = 2
	itemPage  = 3
)

var errItem = errors.New("a cursor or a queue is malformed, or has a property that only a newer logd knows")

// Items yields the items of NewConsumer's result, but copies only one page at a time. The table must not change.
func Items(p entry.Progress, table *jobs.Table) iter.Seq[[]byte] {
	if table == nil {
		return (&Consumer{Progress: p}).items()
	}
	return queueItems(&p, pagesOf(table, p.Next))
}

func (c *Consumer) items() iter.Seq[[]byte] {
	if c.Pages == nil && !c.HasCursorFields() {
		return slices.Values([][]byte{c.Append(nil)})
	}
	return queueItems(&c.Progress, slices.Values(c.Pages))
}

func queueItems(p *entry.Progress, pages iter.Seq[jobs.Page]) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if yield(row.Append([]byte{itemQueue}, p, (*entry.Progress).RowFields)) {
			pages(func(page jobs.Page) bool { return yield(row.Append([]byte{itemPage}, &page, (*jobs.Page).Fields)) })
		}
	}
}

func pagesOf(table *jobs.Table, next record.Offset) iter.Seq[jobs.Page] {
	return func(yield func(jobs.Page) bool) {
		for p := range table.SettledDiff(nil) {
			if !yield(p) {
				return
			}
		}
		for p := table.Page(0, next); ; p = table.Page(p.To, next) {
			p.Rows = slices.Clone(p.Rows) // its array has space for a page of each state
			if !yield(p) || p.To == next {
				return
			}
		}
	}
}

// AddItem adds the next item to the consumers that the earlier items gave.
func AddItem(all []Consumer, item []byte) ([]Consumer, error) {
	switch {
	case bytes.HasPrefix(item, []byte{itemQueue}):
		var p entry.Progress
		switch err := row.Read(item[1:], &p, (*entry.Progress).RowFields); {
		case err != nil:
		case p.Queue && !p.HasCursorFields():
			return append(all, Consumer{p, []jobs.Page{}}), nil
		case !p.Queue && p.HasCursorFields():
			return append(all, Consumer{Progress: p}), nil
		}
	case bytes.HasPrefix(item, []byte{itemPage}):
		last := len(all) - 1
		if last < 0 || all[last].Pages == nil { // a page must follow its queue
			return nil, errItem
		}
		var p jobs.Page
		if err := row.Read(item[1:], &p, (*jobs.Page).Fields); err == nil && p.Check() == nil {
			all[last].Pages = append(all[last].Pages, p)
			return all, nil
		}
	default:
		f := entry.Fields{Rest: item}
		if p := f.Progress(); bytes.Equal(p.Append(nil), item) && entry.IsLegacyQueueConfig(p.QueueConfig) {
			return append(all, Consumer{Progress: p}), nil
		}
	}
	return nil, errItem
}

// readConsumers reads the cursors and queues that follow the topics.
func (x *Reader) readConsumers() (all []Consumer, _ error) {
	for {
		if kind, err := x.peekKind(); err != nil || kind != kindConsumer {
			return all, err
		}
		item, err := x.takeFrame(kindConsumer, "a cursor or a queue")
		if err != nil {
			return nil, err
		}
		all, err = AddItem(all, item)
		if err != nil {
			return nil, x.errorf("%v", err)
		}
	}
}
