package topicrestore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

// Source is a backup or a bucket.
type Source struct {
	// Backup has had its header read. A resumed restore reads no more of it.
	Backup *export.Reader
	Bucket bucket.Store
	At     time.Time // selects the bucket's newest point up to then; zero: the newest
	AtText string    // At as the operator has written it, since "2h" is another time in each run
}

// origin says where the imported topic comes from.
type origin struct {
	Cluster string    `json:"cluster"`
	Time    time.Time `json:"time"`
}

func originOf(h *export.Header) origin { return origin{h.Cluster, time.Unix(0, h.MadeAt).UTC()} }

func (j *job) request() (request, error) {
	r := request{Topic: j.Topic, Erasures: j.Erasures.String()}
	if j.name() != j.Topic {
		r.As = j.As
	}
	if j.RetainAge != nil {
		r.RetainAge = syntax.Duration(*j.RetainAge)
	}
	switch s := &j.Source; {
	case s.Backup != nil:
		o := originOf(&s.Backup.Header)
		r.Source = fmt.Sprintf("the backup of cluster %s at %s", o.Cluster, o.Time.Format(time.RFC3339Nano))
	case s.Bucket == nil:
		return r, errors.New("a restore needs a backup or a bucket")
	case s.At.IsZero():
		r.Source = s.Bucket.URL()
	default:
		r.Source = s.Bucket.URL() + " -at " + s.AtText
	}
	return r, nil
}

// importTopic makes the private node's data directory.
func (j *job) importTopic(ctx context.Context) (origin, error) {
	if err := os.Mkdir(j.dir.file(nodeDir), 0o700); err != nil {
		return origin{}, err
	}
	if j.Source.Backup != nil {
		return j.importExport(ctx, j.Source.Backup)
	}
	points, err := offline.ListPoints(ctx, j.Source.Bucket)
	if err != nil {
		return origin{}, err
	}
	point, err := points.Before(j.Source.At)
	if err != nil {
		return origin{}, err
	}
	var imported origin
	write := func(w io.Writer) error { return points.Export(w, point, j.Topic, j.nodeFile("point")) }
	err = pipe(write, func(r io.Reader) error {
		x, err := export.NewReader(r)
		if err == nil {
			imported, err = j.importExport(ctx, x)
		}
		return err
	})
	return imported, err
}

func (j *job) nodeFile(name string) string { return filepath.Join(j.dir.file(nodeDir), name) }

// pipe passes the output of write to read. It returns the error of the one that has failed first.
func pipe(write func(io.Writer) error, read func(io.Reader) error) error {
	r, w := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := write(w)
		w.CloseWithError(err)
		written <- err
	}()
	readErr := read(r)
	_ = r.Close() // it never fails, and ends a writer that still runs
	if err := <-written; err != nil && !errors.Is(err, io.ErrClosedPipe) {
		return err
	}
	return readErr
}

func (j *job) importExport(ctx context.Context, x *export.Reader) (origin, error) {
	if x.Header.Topics == nil && j.Topic == record.DefaultTopic {
		return j.importVersion1(ctx, x)
	}
	return j.importSelected(ctx, x, x.Header)
}

// importVersion1 imports an export that has only the topic "default". Only the end of such a file has the topic's next offset,
// which the header of a renamed topic needs. So the records wait in a file.
func (j *job) importVersion1(ctx context.Context, x *export.Reader) (origin, error) {
	f, err := os.Create(j.nodeFile("default.logd"))
	if err != nil {
		return origin{}, err
	}
	defer func() { _ = os.Remove(f.Name()) }() // at the latest, it goes with the private node
	defer f.Close()
	if err := copyExport(ctx, f, x, x.Header, func(name string) string { return name }); err != nil {
		return origin{}, err
	}
	whole := x.Header
	whole.Topics = x.Header.Contents(x.Reached())
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return origin{}, err
	}
	again, err := export.NewReader(f)
	if err != nil {
		return origin{}, err
	}
	return j.importSelected(ctx, again, whole)
}

// importSelected imports the topic's part of an export with the header whole.
func (j *job) importSelected(ctx context.Context, x *export.Reader, whole export.Header) (origin, error) {
	selected, err := j.selectTopic(whole)
	if err != nil {
		return origin{}, err
	}
	progress := cli.ShowCounter(j.env, "importing", "records")
	defer progress.Stop()
	im := offline.Import{FS: vfs.OS{}, Home: j.nodeFile(dataDir), Dir: datadir.Subdir, Name: nodeName, Cluster: j.dir.state.Peer, JumpTo: j.jumpOfImport(&selected)}
	im.Progress = func(records uint64) error {
		progress.Store(records)
		return nil
	}
	write := func(w io.Writer) error { return copyExport(ctx, w, x, selected, j.rename) }
	return originOf(&whole), pipe(write, func(r io.Reader) error {
		_, err := im.Run(r)
		return err
	})
}

// rename returns the cluster's name for a partition of the topic or of its dead letters, and "" for any other.
func (j *job) rename(name string) string {
	if !(entry.Patterns{j.Topic}).Match(name) {
		return ""
	}
	return j.name() + strings.TrimPrefix(name, j.Topic)
}

// selectTopic returns the header of what to import.
func (j *job) selectTopic(whole export.Header) (export.Header, error) {
	h := export.Header{Cluster: whole.Cluster, MadeAt: whole.MadeAt}
	if !slices.ContainsFunc(whole.Topics, func(t export.Topic) bool { return t.Name == j.Topic }) {
		return h, fmt.Errorf("the backup has no topic %q; logd inspect verify lists its topics", j.Topic)
	}
	for _, t := range whole.Topics {
		t.Name = j.rename(t.Name)
		if t.Name == "" {
			continue
		}
		if len(t.Name) > record.MaxStoredName {
			return h, fmt.Errorf("the name %q would have %d bytes, and the limit is %d; give a shorter -as", t.Name, len(t.Name), record.MaxStoredName)
		}
		if j.RetainAge != nil && record.BaseTopic(t.Name) == j.name() {
			saved := t.Config
			t.Config.RetainAge = *j.RetainAge
			t.KafkaSettings = kafkaconf.FollowWithFactor(t.KafkaSettings, saved, t.Config)
		}
		h.Topics = append(h.Topics, t)
	}
	for _, c := range whole.Consumers {
		c.Topic = j.rename(c.Topic)
		if c.Topic == "" {
			continue
		}
		if j.name() != j.Topic { // the original keeps adding the periodic jobs
			c.Cron, c.CronZone, c.SkipOverlap, c.LastTick, c.TickEnd = "", "", false, 0, 0
		}
		h.Consumers = append(h.Consumers, c)
	}
	return h, nil
}

// copyExport writes an export with the header h, and those batches of x for which rename returns a name. It ends the output only
// after it has verified all of x, so nothing is imported from a corrupt or truncated backup.
func copyExport(ctx context.Context, w io.Writer, x *export.Reader, h export.Header, rename func(string) string) error {
	out, err := export.NewWriter(w, h)
	if err != nil {
		return err
	}
	for ctx.Err() == nil {
		b, err := x.Next()
		if errors.Is(err, io.EOF) {
			return out.End()
		}
		if err != nil {
			return err
		}
		b.Topic = rename(b.Topic)
		if b.Topic == "" {
			continue
		}
		readdress(b, rename)
		if err := out.Batch(b); err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}
