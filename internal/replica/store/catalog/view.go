package catalog

import (
	"errors"
	"fmt"

	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/pack"
	"github.com/logd-io/logd/internal/wire/record"
)

// View says where the records are: deleted below Lowest, then in packs below Packed, and then in the log. It is immutable.
type View struct {
	manifest.Manifest
	Lowest record.Position
}

// LogFloor returns the position from which reads use the log.
func (v *View) LogFloor() record.Position { return max(v.Lowest, v.Packed) }

// View returns the current view. It takes no lock.
func (c *Catalog) View() *View { return c.view.Load() }

// Visibility returns what a reader may see of t now. Its end and its floor are those of t. Its erasures and its compaction
// are the current ones, so they cover every read that has finished.
func (c *Catalog) Visibility(t *Topic) manifest.Visibility {
	v := c.View()
	current := *t
	current.Keys = c.KeysOf(t.ID)
	return current.Visibility(&v.Manifest)
}

// visibilityOf returns what a reader may see of t in the files of v. It takes no lock.
func (v *View) visibilityOf(t *Topic) manifest.Visibility { return t.Visibility(&v.Manifest) }

// showView publishes the view of m. It must precede the log's SetLowest; mu is held.
func (c *Catalog) showView(m *machine.Machine) {
	v := c.View()
	lowest := max(m.Lowest, c.lateStart)
	if v.Lowest != lowest || v.Head != m.Manifest().Head || v.Aborted != m.Manifest().Aborted {
		c.Holds.keepErasures(m.Manifest().Purged)
		c.view.Store(&View{m.Manifest(), lowest})
		wait.Wake(c.Keys.tails.work)
	}
}

// AcceptLateStart treats the records below the log's start as deleted, if no pack has any. Only a leader may call it: any
// other node may have yet to learn that they are packed.
func (c *Catalog) AcceptLateStart() {
	c.mu.Lock()
	defer c.mu.Unlock()
	v := c.View()
	start := record.Position(c.log.Lowest())
	if v.Packed <= v.Lowest && start > v.Lowest {
		c.lateStart = start
		c.view.Store(&View{v.Manifest, start})
	}
}

// withView calls read again if it has failed while records moved.
func (c *Catalog) withView(t *Topic, read func(*View) error) error {
	for {
		v := c.View()
		switch err := read(v); {
		case err == nil:
			return nil
		case c.NextPosition() < t.Position:
			// Raft has restarted and rewound the log. The error would call a record missing that comes back with the replay.
			return ErrRestoring
		case v == c.View():
			return asBehind(err)
		}
	}
}

// asBehind makes the caller of a node that lacks an intact pack try again, or elsewhere (S3).
func asBehind(err error) error {
	if (errors.Is(err, pack.ErrMissing) || errors.Is(err, pack.ErrAwaitsRepair)) && !errors.Is(err, ErrRestoring) {
		return fmt.Errorf("%w: %w", ErrRestoring, err)
	}
	return err
}
