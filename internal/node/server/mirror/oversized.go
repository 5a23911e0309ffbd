package mirror

import (
	"cmp"
	"errors"
	"slices"
	"sync"

	"github.com/logd-io/logd/internal/node/server/call"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
)

// oversizedRecords remembers the records that this node has refused to copy for their size. Only the running mirror gets the
// refusal, and every status must show why its topic stands still. The zero value is ready to use.
type oversizedRecords struct {
	byCopy sync.Map // the id of a copy, and its oversizedRecord
}

type oversizedRecord struct {
	offset record.Offset
	size   int
}

// note takes the error of a Copy.
func (o *oversizedRecords) note(by call.Caller, topics *catalog.Catalog, batches []entry.CopiedBatch, err error) {
	if !errors.As(err, new(*record.InvalidError)) {
		return
	}
	if info, _ := apierr.From(by.Explain(err)); info.Metadata[apierr.KeyTooLarge] == "" {
		return
	}
	largest := slices.MaxFunc(batches, func(a, b entry.CopiedBatch) int { return cmp.Compare(len(a.Records), len(b.Records)) })
	if t, err := topics.Find(largest.Topic); err == nil {
		o.byCopy.Store(t.ID, oversizedRecord{largest.First, len(largest.Records)})
	}
}

func (o *oversizedRecords) describe(t *catalog.Topic, d *nodev1.MirrorTopic) {
	known, _ := o.byCopy.Load(t.ID)
	switch r, ok := known.(oversizedRecord); {
	case !ok:
	case t.Next > r.offset || !t.IsCopy():
		o.byCopy.Delete(t.ID)
	default:
		d.RefusedOffset = uint64(r.offset)
		d.RefusedBytes = uint32(r.size)
	}
}
