package reserve

import (
	"fmt"
	"syscall"

	"github.com/logd-io/logd/pkg/vfs"
)

// entryBytes is the space in the log that packs leave for the entries that free space.
const entryBytes = 1 << 20

// unlimited stands for the free space of a disk that cannot be measured.
const unlimited = 1 << 60

// supply is the space that packs may take, by its source.
type supply struct {
	free, ballast, spare int64
	available            int64 // as in Disk
}

func (s supply) total() int64 { return s.free + s.ballast + s.spare }

// supply measures the disk. It sets aside a checkpoint, if possible in the ballast, where no other program can take it. It also
// sets aside the next segment, if the active one is almost full.
func (d *Disk) supply() supply {
	free, err := d.cfg.FS.Free(d.cfg.Dir)
	if err != nil {
		free = unlimited
	}
	st := d.cfg.Log.Stats()
	segment := int64(d.cfg.Segment)
	state := int64(d.cfg.StateBytes())
	s := supply{free: int64(min(free, unlimited))}
	s.available = s.free + st.Unused
	if st.Spare {
		s.spare = segment
	}
	// A pack frees nothing until its swap is in the log, so it must not take the space for that entry.
	if st.Unused-s.spare < min(entryBytes, segment/8) {
		if s.spare == 0 && s.free >= segment {
			s.free -= segment
		}
		s.spare = 0
	}
	beyond := d.ballast.beyond(state+state/4+min(segment, ballastBytes)/4, ballastSize(d.cfg.Segment, uint64(state)))
	s.free += min(beyond, 0)
	s.ballast = max(beyond, 0)
	return s
}

// ForPacks measures how many bytes of packs fit: at all, and above the reserve. The second is negative on a low disk.
func (d *Disk) ForPacks() (free, surplus int64) {
	s := d.supply()
	return max(s.total(), 0), min(s.total(), s.available-int64(d.state.Load().reserve))
}

// claim makes space for that many bytes of a pack. Plans rest on estimates, so each write has to check.
func (d *Disk) claim(bytes int64) error {
	s := d.supply()
	for range ballastSteps + 1 {
		// A write that cannot fit anyway must not use up the ballast.
		if s.free >= bytes || s.total() < bytes {
			break
		}
		hasShrunk := false
		if s.ballast > 0 {
			hasShrunk = d.ballast.shrink(checkInterval) // it must soon be back for the next emergency
		}
		if !hasShrunk {
			if err := d.cfg.Log.DropSpare(); err != nil {
				return err
			}
		}
		s = d.supply()
	}
	if s.free < bytes {
		return fmt.Errorf("%s has only the space left that deletions need: %w", d.cfg.Dir, syscall.ENOSPC)
	}
	d.Note(bytes)
	return nil
}

// PackFS returns the filesystem for packs. Its new files take at most the space of ForPacks.
func (d *Disk) PackFS() vfs.FS { return packFS{d.cfg.FS, d} }

type packFS struct {
	vfs.FS
	d *Disk
}

// write also claims what the filesystem needs beyond the bytes, such as whole blocks and a name.
func (p packFS) write(bytes int, op func() error) error {
	err := p.d.claim(int64(max(bytes, 1)))
	if err != nil {
		return err
	}
	err = op()
	if !vfs.IsFull(err) {
		return err
	}
	// Claiming one byte more than is free releases a further part of the ballast, or the spare segment.
	if p.d.claim(p.d.supply().free+1) != nil {
		return err
	}
	return op()
}

func (p packFS) MkdirAll(dir string) error {
	return p.write(0, func() error { return p.FS.MkdirAll(dir) })
}

func (p packFS) Create(name string) (vfs.File, error) {
	f := packFile{fs: p}
	err := p.write(0, func() (err error) {
		f.File, err = p.FS.Create(name)
		return err
	})
	if err != nil {
		return nil, err
	}
	return f, nil
}

type packFile struct {
	vfs.File
	fs packFS
}

func (f packFile) WriteAt(b []byte, at int64) (n int, err error) {
	err = f.fs.write(len(b), func() (err error) {
		n, err = f.File.WriteAt(b, at)
		return err
	})
	return n, err
}
