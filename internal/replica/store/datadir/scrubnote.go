package datadir

import (
	"time"

	"github.com/logd-io/logd/pkg/vfs"
)

const ScrubFile = "scrubbed"

// ScrubNote records the progress of the search for corruption, in the file "scrubbed" (see seal). It is written
// periodically, so that a restarted node resumes the search, and a stopped node's progress can be inspected.
// Nothing depends on it: a lost, old or corrupt note only makes a pass begin anew.
type ScrubNote struct {
	Passes   uint64    `json:"passes"`             // finished since the directory was created
	Finished time.Time `json:"finished,omitzero"`  // when the newest pass finished
	Began    time.Time `json:"began,omitzero"`     // when the current pass began; zero: there is none
	Position uint64    `json:"position,omitempty"` // index of the entry that the current pass has reached; not a record position
	Bytes    uint64    `json:"bytes,omitempty"`    // read by the current pass
	Damaged  uint64    `json:"damaged"`            // entries known to be corrupt and not repaired when the note was written

	// The number of the last pack or index that the current pass has read. Packs precede the log.
	PackTerm    uint64 `json:"pack_term,omitempty"`
	PackCounter uint64 `json:"pack_counter,omitempty"`
}

// ReadScrubNote reads the note in dir; nil when there is none.
func ReadScrubNote(fsys vfs.FS, dir string) (*ScrubNote, error) {
	return readSealed[ScrubNote](fsys, dir, ScrubFile)
}

func (n *ScrubNote) Write(fsys vfs.FS, dir string) error {
	return writeSealed(fsys, dir, ScrubFile, n)
}
