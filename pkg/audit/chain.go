package audit

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// ErrBrokenChain says that a digest file was changed, removed or replaced, or that a head belongs to other digests.
var ErrBrokenChain = errors.New("the digests do not verify")

func brokenChain(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrBrokenChain, fmt.Sprintf(format, args...))
}

// File describes a digest file.
type File struct {
	Header
	Path string `json:"file"`
	Head Hash   `json:"head"` // the hash of the whole file
}

// chain is a directory with the digest files from 1 to newest.
type chain struct {
	dir    string
	newest uint64
}

const fileSuffix = ".jsonl"

func fileName(number uint64) string { return fmt.Sprintf("%08d%s", number, fileSuffix) }

func (c chain) path(number uint64) string { return filepath.Join(c.dir, fileName(number)) }

// openChain ignores files with other names, such as the partial one of a killed run.
func openChain(dir string) (chain, error) {
	c := chain{dir: dir}
	d, err := os.Open(dir)
	if err != nil {
		return c, err
	}
	defer d.Close()
	for {
		names, err := d.Readdirnames(1024)
		if errors.Is(err, io.EOF) {
			return c, c.checkComplete()
		}
		if err != nil {
			return c, fmt.Errorf("%w; name the directory of the digests", err)
		}
		for _, name := range names {
			if number, err := strconv.ParseUint(strings.TrimSuffix(name, fileSuffix), 10, 64); err == nil && name == fileName(number) {
				c.newest = max(c.newest, number)
			}
		}
	}
}

func (c chain) checkComplete() error {
	for number := uint64(1); number < c.newest; number++ {
		if _, err := os.Stat(c.path(number)); errors.Is(err, fs.ErrNotExist) {
			return brokenChain("%s is missing, although %s exists; restore it from a copy", c.path(number), fileName(c.newest))
		}
	}
	return nil
}

// visitor gets the entries of digest files.
type visitor func(*Header, entry) error

// read passes each entry of a file to visit, which may be nil. The returned head covers exactly the bytes that visit has seen.
func (c chain) read(ctx context.Context, number uint64, visit visitor) (File, error) {
	path := c.path(number)
	in, err := os.Open(path)
	if err != nil {
		return File{}, err
	}
	defer in.Close()
	sum := sha256.New()
	f, err := newFileReader(path, io.TeeReader(in, sum))
	if err != nil {
		return File{}, err
	}
	err = f.eachEntry(func(e entry) error {
		if err := ctx.Err(); err != nil || visit == nil {
			return err
		}
		return visit(&f.Header, e)
	})
	return File{f.Header, path, Hash(sum.Sum(nil))}, err
}

// extent is the part of a chain that some heads cover.
type extent struct {
	files  uint64
	from   uint64 // the first offset of the first file
	last   File
	raises raises
}

// walk reads the files in order and checks their links, until it has met all heads.
func (c chain) walk(ctx context.Context, heads []Hash, visit visitor) (x extent, _ error) {
	if c.newest == 0 {
		return x, brokenChain("%s has no digest files, like %s", c.dir, fileName(1))
	}
	for unmet := slices.Clone(heads); len(unmet) > 0; x.files++ {
		if x.files == c.newest {
			return x, brokenChain("no file up to %s has the head %s; that file was changed, replaced or removed, or the head is wrong", x.last.Path, unmet[0])
		}
		f, err := c.read(ctx, x.files+1, func(file *Header, e entry) error {
			x.raises.noteEntry(e)
			if visit == nil {
				return nil
			}
			return visit(file, e)
		})
		switch {
		case err != nil:
			return x, err
		case x.files == 0 && f.Previous != Hash{}:
			return x, brokenChain("%s follows a file that is missing", f.Path)
		case x.files == 0:
			x.from = f.From
		case f.Previous != x.last.Head, f.From != x.last.Next, f.Topic != x.last.Topic:
			return x, brokenChain("%s does not follow %s; one of them was changed or replaced", f.Path, x.last.Path)
		}
		x.raises.noteFile(&f.Header, &x.last.Header)
		x.last = f
		unmet = slices.DeleteFunc(unmet, func(head Hash) bool { return head == f.Head })
	}
	return x, nil
}
