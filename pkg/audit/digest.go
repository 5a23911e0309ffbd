package audit

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// DigestOptions are the optional arguments of [Digest].
type DigestOptions struct {
	// Head is the head that the last run has returned, or nil. Digest fails unless the newest file has it. Without this check,
	// the new head vouches for whatever is in the directory.
	Head *Hash
}

// Digested is the result of [Digest].
type Digested struct {
	File                 // the newest file
	IsNew        bool    `json:"added"`       // false: there were no new offsets, and the retention period was not raised
	Records      uint64  `json:"records"`     // how many were added
	Gone         Offsets `json:"gone"`        // new offsets whose records were already erased or deleted
	IsAppendOnly bool    `json:"append_only"` // the topic's property
}

// Digest adds a file for the topic's new records to dir, which it creates if necessary. It needs a proxy or the leader.
// A raised retention period gets a file too, so that it also counts for the earlier records.
//
// The file is complete and durable, or absent. If two runs overlap, the slower one adds nothing, and fails with fs.ErrExist.
func Digest(ctx context.Context, topic *client.Topic, dir string, o DigestOptions) (*Digested, error) {
	// Read the directory first. A concurrent run could otherwise add a file that ends beyond the description.
	d, err := newDigester(ctx, dir, o)
	if err != nil {
		return nil, err
	}
	t, err := describe(ctx, topic)
	if err != nil {
		return nil, err
	}
	return d.add(t, (&topicReader{topic: topic, described: t}).from(ctx, d.last.Next))
}

// digester adds one file to a chain.
type digester struct {
	chain
	last File // zero if the chain is empty
}

func newDigester(ctx context.Context, dir string, o DigestOptions) (*digester, error) {
	c, err := openChain(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	d := &digester{chain: c}
	if c.newest > 0 {
		d.last, err = c.read(ctx, c.newest, nil)
		if err != nil {
			return nil, err
		}
	}
	switch {
	case o.Head == nil:
	case c.newest == 0:
		return nil, brokenChain("%s has no digest files, so none has the head %s", dir, o.Head)
	case *o.Head == d.last.Previous:
		return nil, brokenChain("%s follows the given head; if an interrupted or concurrent run of yours has added it, continue with its head, %s", d.last.Path, d.last.Head)
	case *o.Head != d.last.Head:
		return nil, brokenChain("the newest file, %s, does not have the head %s; a file was changed or removed, or the head is not the newest", d.last.Path, o.Head)
	}
	return d, nil
}

// add digests the records of t that follow the last file.
func (d *digester) add(t *logv1.Topic, records Records) (*Digested, error) {
	out := &Digested{File: d.last, IsAppendOnly: t.GetAppendOnly()}
	isRaised := period(t.GetRetainSeconds()).isLongerThan(period(d.last.RetainSeconds))
	switch {
	case d.newest == 0:
	case !topiclist.IsSameRow(t.GetName(), d.last.Topic): // after a growth, the chain of orders goes on with orders:0
		return nil, fmt.Errorf("%s has the digests of topic %q, not %q; give each topic its own directory", d.dir, d.last.Topic, t.GetName())
	case t.GetNext() < d.last.Next:
		return nil, fmt.Errorf("the next offset of topic %q is %d, but that of its digests is %d; it is an older copy, or was created again: "+
			"logd audit verify lists what it lacks", t.GetName(), t.GetNext(), d.last.Next)
	case t.GetNext() == d.last.Next && !isRaised:
		return out, nil
	}
	in := pull(records)
	defer in.stop()
	if err := in.advance(); err != nil {
		return nil, err
	}
	out.IsNew = true
	out.Path = d.path(d.newest + 1)
	out.Header = Header{Topic: cmp.Or(d.last.Topic, t.GetName()), From: d.last.Next, Next: t.GetNext(), RetainSeconds: t.GetRetainSeconds(), Previous: d.last.Head}
	if isRaised {
		out.Raise, _ = raiseSince(&d.last.Header, t)
	}
	if d.newest == 0 {
		// The chain begins at the first record that was read. Retention may have passed the described lowest offset since.
		out.From = out.Next
		if in.record != nil {
			out.From = in.record.GetOffset()
		}
		if err := makeDir(d.dir); err != nil {
			return nil, err
		}
	}
	err := files.Create(out.Path, 0o644, func(w io.Writer) error { return out.write(w, t, in) })
	if errors.Is(err, fs.ErrExist) {
		return nil, fmt.Errorf("another run was faster, so this one has added nothing: %w", err)
	}
	if err != nil {
		return nil, err
	}
	return out, nil
}

// write writes the file, and sets the head and the counts.
func (d *Digested) write(file io.Writer, t *logv1.Topic, in *cursor) error {
	sum := sha256.New()
	w := bufio.NewWriterSize(io.MultiWriter(file, sum), bufferSize)
	if _, err := w.Write(d.line()); err != nil {
		return err
	}
	var h hasher
	next := d.From
	for r := in.record; r != nil; r = in.record {
		// A placeholder gets no line. It has no salt, so its hash would let anyone confirm a guess of its key.
		if !isPlaceholder(r) {
			isProtected := t.GetAppendOnly() && r.GetOffset() >= t.GetAppendOnlyFrom()
			e := entry{r.GetOffset(), time.Unix(0, r.GetAppendTime()), h.sum(r), r.GetTombstone() && isProtected}
			if _, err := w.Write(e.appendLine(w.AvailableBuffer())); err != nil {
				return err
			}
			d.Records++
			d.Gone.addRange(next, e.offset)
			next = e.offset + 1
		}
		if err := in.advance(); err != nil {
			return err
		}
	}
	d.Gone.addRange(next, d.Next)
	err := w.Flush()
	d.Head = Hash(sum.Sum(nil))
	return err
}

// makeDir also syncs the directory's name, since a head without its files looks like tampering.
func makeDir(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if parent, err := os.Open(filepath.Join(dir, "..")); err == nil {
		defer parent.Close()
		_ = parent.Sync() // some file systems cannot sync a directory
	}
	return nil
}
