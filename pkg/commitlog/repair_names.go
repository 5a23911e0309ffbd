package commitlog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/logd-io/logd/pkg/vfs"
)

// renamingSuffix marks the temporary name of a misnamed segment that is being renamed.
const renamingSuffix = ".lost"

// renameSegments corrects the names of misnamed segments, for example of two files that were swapped. The correct name
// follows from the first index and the id in the checksummed header. All misnamed segments get temporary names before
// any gets its correct name, so that a crash neither loses a file nor leaves one under another segment's name.
func renameSegments(d *disk) error {
	names, err := d.fs.List(d.dir)
	if err != nil {
		return fmt.Errorf("list %s: %w", d.dir, err)
	}
	taken := map[string]bool{}
	correctNames := map[string]string{} // current name → correct name
	for _, name := range names {
		taken[name] = true
		if !canBeSegment(name) {
			continue
		}
		first, id, ok, err := readIdentity(d, name)
		if err != nil {
			return err
		}
		if correct := segmentName(first, id); ok && correct != name {
			correctNames[name] = correct
		}
	}
	moved := map[string]string{}
	for _, name := range names {
		correct := correctNames[name]
		if correct == "" || taken[correct] && correctNames[correct] == "" {
			continue // the file that has the name is the correct one, or corrupt as well
		}
		from := name
		if !strings.HasSuffix(name, renamingSuffix) {
			from += renamingSuffix
			d.logger.Warn("segment file has a wrong name", "file", name, "is", correct)
			if err := d.rename(name, from); err != nil {
				return err
			}
		}
		moved[from] = correct
	}
	if len(moved) == 0 {
		return nil
	}
	// The temporary names must be durable first, or a power loss could let one segment replace another.
	if err := d.syncDir(); err != nil {
		return err
	}
	for from, correct := range moved {
		if err := d.rename(from, correct); err != nil {
			return err
		}
	}
	return d.syncDir()
}

// canBeSegment reports whether a file with this name can be a misnamed segment. Files of
// other kinds cannot, and neither can a preallocated segment: it gets its header before
// its name.
func canBeSegment(name string) bool {
	for _, suffix := range []string{offsetSuffix, freeSuffix, vfs.TempSuffix} {
		if strings.HasSuffix(name, suffix) {
			return false
		}
	}
	return name != startFile && name != durableFile && name != lockFile && name != startCopy
}

// readIdentity returns the first entry and the id in a segment's header. ok is false if the file does not
// begin with such a header.
func readIdentity(d *disk, name string) (first, id uint64, ok bool, err error) {
	f, err := d.fs.Open(d.path(name))
	if err != nil {
		return 0, 0, false, fmt.Errorf("open %s: %w", d.path(name), err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	var b [segmentHeaderBytes]byte
	if size, err := f.Size(); err != nil || size < segmentHeaderBytes {
		return 0, 0, false, err
	}
	if err := readFull(f, b[:], 0); err != nil {
		return 0, 0, false, fmt.Errorf("read %s: %w", d.path(name), err)
	}
	le := binary.LittleEndian
	if crc(b[:48]) != le.Uint32(b[48:]) || string(b[:8]) != segmentMagic {
		return 0, 0, false, nil
	}
	return le.Uint64(b[16:]), le.Uint64(b[40:]), true, nil
}
