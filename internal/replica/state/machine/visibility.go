package machine

import (
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/wire/record"
)

// Visibility returns what a reader may see of t in the files that m names, and in the log that follows them.
func (t *Topic) Visibility(m *manifest.Manifest) manifest.Visibility {
	return m.Visibility(manifest.Partition{
		ID: t.ID, Next: t.Next, Floor: t.Floor, FirstPin: t.Pins.From,
		HasKeys: t.HasKeys() || t.Keys.Since > 0, Through: t.Keys.Through, Clean: t.Keys.Clean, Nulls: t.Keys.Nulls,
		HasGaps: t.Gaps() != nil, HasTransactions: t.Transactions.IsUsed, Open: t.Transactions.Open,
	})
}

// noFiles serves the questions that depend on no file: those about offsets, and about records that are being appended.
var noFiles manifest.Manifest

// ReadEnd returns the offset at which the readers of t stop and wait. See [manifest.Visibility.End].
func (t *Topic) ReadEnd() record.Offset { return t.Visibility(&noFiles).End() }

// AllowsHoles reports whether offsets above the floor of t may lack a record. See [manifest.Visibility.AllowsHoles].
func (t *Topic) AllowsHoles() bool { return t.Visibility(&noFiles).AllowsHoles() }
