package dispatch

import (
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// The limits of a window.
const (
	MaxWindowRecords = maxWindowRecords
	MaxWindowBytes   = maxWindowBytes
)

// Window is a window for tests.
type Window struct{ w window }

// Update returns the ends of the window of a topic.
func (w *Window) Update(topics *catalog.Catalog, name string, from []record.Offset) ([]record.Offset, error) {
	partitions, err := topics.Rows(name)
	if err != nil {
		return nil, err
	}
	ends, err := w.w.update(topics, partitions, from)
	return ends.offsets, err
}
