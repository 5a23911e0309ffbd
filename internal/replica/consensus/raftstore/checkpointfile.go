package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/pkg/vfs"
)

// checkpointFile is an open checkpoint or copy. It stays readable if the file is removed.
type checkpointFile struct {
	io.ReaderAt
	io.Closer
	h *checkpoint
}

// openFile opens a file that should hold h. A small file is read at once, so later reads cannot fail.
func (c *checkpoints) openFile(h *checkpoint, name string) (*checkpointFile, error) {
	f, err := c.fs.Open(path.Join(c.dir, name))
	if err != nil {
		return nil, err
	}
	file := &checkpointFile{f, f, h}
	switch size, sizeErr := f.Size(); {
	case sizeErr != nil:
		err = sizeErr
	case size != h.size():
		err = fmt.Errorf("%d bytes", size)
	case !c.isLarge(h):
		b := make([]byte, size)
		_, err = io.ReadFull(io.NewSectionReader(f, 0, size), b)
		file.ReaderAt = bytes.NewReader(b)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return file, nil
}

// openValid is openFile for a file whose every byte verifies. The result has the file's own header.
func (c *checkpoints) openValid(h *checkpoint, name string) (*checkpointFile, error) {
	f, err := c.openFile(h, name)
	if err != nil {
		return nil, err
	}
	f.h, err = readHeader(f)
	switch {
	case err != nil:
	case f.h.index != h.index || f.h.term != h.term || f.h.bodyCRC != h.bodyCRC:
		err = errors.New("it is another checkpoint")
	default:
		_, err = f.verifyBody()
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// verify returns an error unless the named file is a valid copy of h.
func (c *checkpoints) verify(h *checkpoint, name string) error {
	f, err := c.openValid(h, name)
	if err != nil {
		return err
	}
	return f.Close()
}

// eitherFile calls try with the name of the checkpoint's file and, if that fails, of its copy.
func (c *checkpoint) eitherFile(try func(name string) error) error {
	var errs []error
	for _, n := range []string{c.fileName(), c.copyName()} {
		err := try(n)
		if err == nil {
			return nil
		}
		if !errors.Is(err, fs.ErrNotExist) || n == c.name {
			errs = append(errs, fmt.Errorf("read checkpoint %s: %w", n, err))
		}
	}
	return errors.Join(errs...)
}

// open returns the configuration and the state of a checkpoint. It ignores corruption of the header on disk, since h
// holds the header. It verifies a large file beforehand only once: later corruption fails a read of the state, and the
// next call then finds it.
func (c *checkpoints) open(h *checkpoint) (config raft.Configuration, state io.ReadCloser, err error) {
	if known := h.verified.Load(); known != nil {
		state, err = c.openState(h, known.name)
		if err == nil {
			return known.config.Clone(), state, nil
		}
		h.distrust()
	}
	err = h.eitherFile(func(name string) error {
		f, err := c.openFile(h, name)
		if err != nil {
			return err
		}
		config, err = f.verifyBody()
		if err != nil {
			return errors.Join(err, f.Close())
		}
		state, err = f.state()
		if err == nil && c.isLarge(h) {
			h.verified.Store(&verifiedFile{name, config.Clone()})
		}
		return err
	})
	return config, state, err
}

// configuration is open without the state.
func (c *checkpoints) configuration(h *checkpoint) (raft.Configuration, error) {
	config, state, err := c.open(h)
	if err != nil {
		return config, err
	}
	return config, state.Close()
}

func (c *checkpoints) openState(h *checkpoint, name string) (io.ReadCloser, error) {
	f, err := c.openFile(h, name)
	if err != nil {
		return nil, err
	}
	return f.state()
}

// verifyBody reads all that follows the header, and returns the configuration.
func (f *checkpointFile) verifyBody() (raft.Configuration, error) {
	body := f.body()
	config := make([]byte, f.h.configLen)
	_, err := io.ReadFull(body, config)
	if err == nil {
		_, err = io.Copy(io.Discard, body)
	}
	if err != nil {
		return raft.Configuration{}, err
	}
	return DecodeConfiguration(config)
}

// state returns a reader that owns f. It closes f if it fails.
func (f *checkpointFile) state() (io.ReadCloser, error) {
	body := f.body()
	if _, err := io.CopyN(io.Discard, body, int64(f.h.configLen)); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return body, nil
}

func (f *checkpointFile) body() *bodyReader {
	return &bodyReader{checkpointFile: f, at: checkpointHeader}
}

// bodyReader reads a file after its header. It withholds the last bytes unless the checksum is right, so a caller
// that knows the length cannot miss the error.
type bodyReader struct {
	*checkpointFile
	at  int64
	crc uint32
}

// Read implements io.Reader.
func (r *bodyReader) Read(p []byte) (int, error) {
	left := r.h.size() - r.at
	if left == 0 {
		return 0, io.EOF
	}
	p = p[:min(int64(len(p)), left)]
	n, err := r.ReadAt(p, r.at)
	switch crc := crc32.Update(r.crc, castagnoli, p); {
	case n < len(p) && errors.Is(err, io.EOF):
		err = errors.New("the file is truncated")
	case n < len(p):
	case int64(n) == left && crc != r.h.bodyCRC:
		err = errors.New("body does not verify")
	default:
		r.at += int64(n)
		r.crc = crc
		return n, nil
	}
	// Otherwise the next open would pick this file again unverified, and never try the copy.
	r.h.distrust()
	return 0, err
}

// copyTo durably replaces the named file with a copy of f.
func (c *checkpoints) copyTo(name string, f *checkpointFile) error {
	if c.isLarge(f.h) { // an attempt would take the log's space for a while
		if free, err := c.fs.Free(c.dir); err == nil && free < uint64(f.h.size()) {
			return fmt.Errorf("%s needs %d bytes, and %d are free: %w", name, f.h.size(), free, syscall.ENOSPC)
		}
	}
	d := c.newDraft(name, nil)
	defer d.remove()
	if _, err := io.Copy(d, f.body()); err != nil {
		return err
	}
	return d.publish(name, f.h)
}

// draft is a checkpoint file that is being written under a temporary name. It holds the newest piece in memory, so a
// small checkpoint takes one write. A call that a full disk has refused can be repeated.
type draft struct {
	c       *checkpoints
	path    string
	exists  bool
	flushed int64  // bytes before buf, all synced
	buf     []byte // the first piece begins with space for the header
	free    int    // how much more buf takes
}

func (c *checkpoints) newDraft(name string, prefix []byte) *draft {
	return &draft{
		c: c, path: path.Join(c.dir, fmt.Sprintf("%d.%s%s", c.drafts.Add(1), name, vfs.TempSuffix)),
		buf: append(make([]byte, checkpointHeader), prefix...), free: c.pieceBytes,
	}
}

// Write implements io.Writer.
func (d *draft) Write(p []byte) (done int, err error) {
	for done < len(p) {
		if d.free == 0 {
			if err := d.flush(nil); err != nil {
				return done, err
			}
			d.flushed += int64(len(d.buf))
			d.buf = d.buf[:0]
			d.free = d.c.pieceBytes
		}
		n := min(d.free, len(p)-done)
		d.buf = append(d.buf, p[done:done+n]...)
		d.free -= n
		done += n
	}
	return done, nil
}

// flush writes the piece in memory, and the header unless that is nil. It syncs each piece, because one sync of a
// large file would delay the log's syncs, and look like a disk that hangs.
func (d *draft) flush(header []byte) error {
	open := d.c.fs.Create
	if d.exists {
		open = d.c.fs.OpenReadWrite
	}
	f, err := open(d.path)
	if err != nil {
		return fmt.Errorf("open %s: %w", d.path, err)
	}
	d.exists = true
	if d.flushed == 0 {
		copy(d.buf, header)
	} else if header != nil {
		_, err = f.WriteAt(header, 0)
	}
	if err == nil {
		_, err = f.WriteAt(d.buf, d.flushed)
	}
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", d.path, err)
	}
	return nil
}

// publish completes the file, and renames it durably. Its errors are those of vfs.WriteFileAtomic.
func (d *draft) publish(name string, h *checkpoint) error {
	// The content is durable before the name, or a power loss could leave a torn checkpoint that looks corrupt.
	if err := d.flush(h.encodeHeader()); err != nil {
		return err
	}
	if err := d.c.fs.Rename(d.path, path.Join(d.c.dir, name)); err != nil {
		return fmt.Errorf("rename %s: %w", d.path, err)
	}
	d.exists = false
	if err := d.c.fs.SyncDir(d.c.dir); err != nil {
		return fmt.Errorf("sync directory of %s: %v", name, err) //nolint:errorlint // the file is in place, so this must not pass for a full disk
	}
	return nil
}

// remove removes the file unless it is published. If that fails, the next Open removes it.
func (d *draft) remove() {
	if d.exists {
		_ = d.c.fs.Remove(d.path)
		d.exists = false
	}
}
