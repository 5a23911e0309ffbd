package offline

import (
	"slices"

	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// An export has the records as its cluster's readers saw them, so a null value that had deleted its key is a tombstone there.
// The remaining null values were values. In a topic that keeps only the newest record of each key, the new cluster must be told
// so before it appends them.

// noteNulls follows the addition of b to the entry being gathered.
func (i *importer) noteNulls(t *export.Topic, b *export.Batch) {
	if needsKeeping := t.Config.Keys == record.KeysNewest || t.KeepsNulls; !needsKeeping || !manifest.HasNullValue(b.Records) {
		return
	}
	i.kept = slices.DeleteFunc(i.kept, func(k entry.KeptNulls) bool { return k.Topic == t.Name })
	i.kept = append(i.kept, entry.KeptNulls{Topic: t.Name, End: b.FirstOffset + record.Offset(b.Count)})
}

// keepNulls precedes the entry being gathered.
func (i *importer) keepNulls() error {
	for _, k := range i.kept {
		if err := i.append(entry.KeepNulls(k)); err != nil {
			return err
		}
	}
	i.kept = i.kept[:0]
	return nil
}
