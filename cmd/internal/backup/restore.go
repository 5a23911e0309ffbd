package backup

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/logd-io/logd/cmd/internal/topicconfig"
	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

// Contents lists what a backup contains.
type Contents struct {
	Topics    []Topic    `json:"topics"`
	Consumers []Consumer `json:"consumers"`
	Records   uint64     `json:"-"`
}

// Topic describes a topic of a backup.
type Topic struct {
	Name  string        `json:"name"`
	First record.Offset `json:"first_offset"`
	Next  record.Offset `json:"next_offset"`
	topicconfig.Properties
	Floor record.Offset `json:"floor_offset,omitempty"` // below it, the backup has only the records of jobs
}

// Consumer describes a cursor or a queue of a backup or a stopped node.
type Consumer struct {
	Topic     string        `json:"topic"`
	Name      string        `json:"name"`
	Kind      string        `json:"kind"`
	FirstOpen record.Offset `json:"first_open_offset"`
	Dead      uint64        `json:"dead"`
	Paused    bool          `json:"paused"`

	// A queue's counts include jobs that have become due. They are 0 in a backup from before version 3.
	ScheduledJobs uint64 `json:"scheduled_jobs"`
	DelayedJobs   uint64 `json:"delayed_jobs"`
	DeadJobs      uint64 `json:"dead_jobs"`
}

// NewContents converts the topics, cursors and queues of a backup.
func NewContents(topics []export.Topic, consumers []export.Consumer, records uint64) Contents {
	c := Contents{Consumers: NewConsumers(consumers), Records: records}
	for _, t := range topics {
		c.Topics = append(c.Topics, Topic{t.Name, t.First, t.Next, topicconfig.New(t.Config), t.Floor})
	}
	return c
}

// NewConsumers converts cursors and queues. The result is never nil.
func NewConsumers(all []export.Consumer) []Consumer {
	out := make([]Consumer, len(all))
	for i, p := range all {
		var n jobs.Counts
		for j := range p.Rows {
			n[j.State]++
		}
		out[i] = Consumer{p.Topic, p.Name, p.Kind(), p.FirstOpen(), p.Dead, p.Paused, n[jobs.Scheduled], n[jobs.Delayed], n[jobs.Dead]}
	}
	return out
}

// Verified describes a backup.
type Verified struct {
	Cluster string        `json:"cluster_id"`
	First   record.Offset `json:"first_offset"` // First and Next are of the topic "default"
	Next    record.Offset `json:"next_offset"`
	MadeAt  time.Time     `json:"made_at"`
	Contents
	ListsTopics bool `json:"-"` // false: the file has the format without topics
}

// Verify reads a backup to its end, and fails if it is incomplete or corrupt. progress receives the bytes read so far.
func Verify(r io.Reader, progress func(bytes uint64)) (Verified, error) {
	h, next, err := export.Check(&countingReader{from: bufio.NewReaderSize(r, 1<<20), progress: progress})
	if err != nil {
		return Verified{}, err
	}
	topics := h.Contents(next)
	d := export.Default(topics)
	return Verified{h.Cluster, d.First, d.Next, time.Unix(0, h.MadeAt).UTC(), NewContents(topics, h.Consumers, next-uint64(h.First)), h.Topics != nil}, nil
}

type countingReader struct {
	from     io.Reader
	read     uint64
	progress func(bytes uint64)
}

func (c *countingReader) Read(b []byte) (int, error) {
	n, err := c.from.Read(b)
	c.read += uint64(n)
	c.progress(c.read)
	return n, err
}

// Precheck verifies r and rewinds it, if it is a regular file. Call it before Restore, so that a corrupt backup creates
// nothing. A pipe cannot be read twice.
func Precheck(r io.Reader) error {
	f, ok := r.(*os.File)
	if !ok {
		return nil
	}
	if info, err := f.Stat(); err != nil || !info.Mode().IsRegular() {
		return err
	}
	if _, _, err := export.Check(f); err != nil {
		return fmt.Errorf("%s: %w", f.Name(), err)
	}
	_, err := f.Seek(0, io.SeekStart)
	return err
}

// RestoreOptions describes the node that Restore makes.
type RestoreOptions struct {
	DataDir     string               // absent or empty
	Name        string               // in the node's certificate
	WithoutAges bool                 // drop the topics' retention periods
	JumpTo      record.Offset        // as in offline.Import
	Progress    func(records uint64) // receives the number restored so far
}

// Restored describes the only node of a restored cluster.
type Restored struct {
	DataDir string        `json:"data_dir"`
	NodeID  string        `json:"node_id"`
	Cluster string        `json:"cluster_id"`
	First   record.Offset `json:"first_offset"` // First and Next are of the topic "default"
	Next    record.Offset `json:"next_offset"`
	JumpTo  record.Offset `json:"next_offsets_from,omitempty"`
	Contents
}

// Restore makes a data directory from a backup. After an error, no node starts in it.
func Restore(ctx context.Context, r io.Reader, o RestoreOptions) (Restored, error) {
	im := offline.Import{FS: vfs.OS{}, Home: o.DataDir, Dir: datadir.Subdir, Name: o.Name, WithoutAges: o.WithoutAges, JumpTo: o.JumpTo}
	im.Progress = func(records uint64) error {
		o.Progress(records)
		return context.Cause(ctx)
	}
	made, err := im.Run(r)
	if err != nil {
		return Restored{}, err
	}
	d := export.Default(made.Topics)
	return Restored{o.DataDir, made.NodeID, made.Cluster, d.First, d.Next, o.JumpTo, NewContents(made.Topics, made.Consumers, made.Records)}, nil
}
