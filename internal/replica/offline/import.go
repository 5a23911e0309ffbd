package offline

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/base/defaults"
	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/export"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/state/kafkaconf"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/wire/lineage"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

const (
	// importFlushBytes bounds the bytes that an import stores with one sync.
	importFlushBytes = 4 << 20
	// importCheckpointBytes is how many bytes of entries lie between two checkpoints.
	importCheckpointBytes = 64 << 20
)

// Import describes the data directory to create from an export.
type Import struct {
	FS      vfs.FS
	Home    string // the data directory to make; absent or empty
	Dir     string // the replica's, within it
	Name    string // the certificate name of the node
	Cluster string // uuid of the new cluster; empty: a successor of the export's
	// WithoutAges drops the topics' retention periods.
	WithoutAges bool
	// JumpTo is the record.JumpTarget at which the topics continue; 0: where the export ends.
	JumpTo       record.Offset
	Progress     func(records uint64) error // receives the number of records read; an error ends the import; may be nil
	SegmentBytes int64                      // 0: the log's default
}

// ImportResult describes the result of an import.
type ImportResult struct {
	NodeID    string
	Cluster   string
	Topics    []export.Topic
	Consumers []export.Consumer
	Records   uint64
}

// Run creates the data directory for the only node of a new cluster. The records of the export keep their
// offsets. Until Run succeeds, the directory is marked as unfinished and no node starts in it. An incomplete
// or corrupt export gives an *export.Error.
func (im Import) Run(from io.Reader) (out ImportResult, err error) {
	if err := identity.CheckNode(im.Name + ".00000000"); err != nil {
		return out, err
	}
	names, err := im.FS.List(im.Home)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return out, err
	}
	// A new volume has the directory lost+found.
	if slices.ContainsFunc(names, func(name string) bool { return name != "lost+found" }) {
		return out, fmt.Errorf("%s is not empty: an import makes a new data directory", im.Home)
	}
	x, err := export.NewReader(from)
	if err != nil {
		return out, err // nothing was made yet
	}
	im.Cluster = cmp.Or(im.Cluster, lineage.Successor(x.Header.Cluster))
	if err := identity.CheckCluster(im.Cluster); err != nil {
		return out, err
	}
	out.Cluster = im.Cluster
	for i := range x.Header.Topics {
		t := &x.Header.Topics[i]
		if im.WithoutAges {
			saved := t.Config
			t.Config.RetainAge = 0
			t.KafkaSettings = kafkaconf.FollowWithFactor(t.KafkaSettings, saved, t.Config)
		}
	}
	dir := path.Join(im.Home, im.Dir)
	if err := im.FS.MkdirAll(dir); err != nil {
		return out, fmt.Errorf("create %s: %w", dir, err)
	}
	locks, err := lockAll(im.FS, im.Home, dir)
	defer func() { err = errors.Join(err, unlock(locks)) }()
	if err != nil {
		return out, err
	}
	t := &datadir.Task{Kind: datadir.TaskImport, Cluster: im.Cluster, Former: x.Header.Cluster}
	// The task is durable before any state, or a node could start on a part of the records after a crash.
	if err := t.Begin(im.FS, dir); err != nil {
		return out, err
	}
	out.NodeID, err = datadir.LoadNodeID(im.FS, im.Home, im.Name)
	if err != nil {
		return out, err
	}
	err = runGuarded(func(fail func(error)) error {
		return withStore(raftstore.Options{FS: im.FS, Dir: dir, SegmentBytes: im.SegmentBytes, OnFatal: fail}, func(s *raftstore.Store) error {
			i := &importer{im: im, store: s, x: x, filled: map[string]record.Offset{}, topics: map[string]export.Topic{}}
			return i.run(out.NodeID)
		})
	})
	if err != nil {
		return out, err
	}
	out.Topics = x.Header.Contents(x.Reached())
	out.Consumers = x.Header.Consumers
	out.Records = x.Records()
	if err := datadir.WriteClusterID(im.FS, dir, im.Cluster); err != nil {
		return out, err
	}
	return out, t.End(im.FS, dir)
}

// importer fills a store as a cluster of one would.
type importer struct {
	im     Import
	store  *raftstore.Store
	x      *export.Reader
	m      *machine.Machine
	result machine.Result // the result of one flush, reused
	config raft.Configuration

	filled map[string]record.Offset // the next offset of each topic with pinned records or gaps
	topics map[string]export.Topic  // by name
	newest int64                    // the time of the last batch

	data    []byte // batches of the entry being gathered
	batches int
	kept    []entry.KeptNulls // for those batches; one for each topic
	logs    []*raft.Log
	bytes   int    // the size of the entries in logs
	index   uint64 // the index of the last entry

	checkpointed uint64 // payload bytes up to the newest checkpoint
}

const (
	// importTerm is the term of all imported entries. The first election uses the next term.
	importTerm = 1
	// importIndex is the index of the entry after which the log starts. It must not be 1. A leader can read that entry
	// although it is not part of the log, and a leader that can read entry 1 sends an empty node the entries from 1 on
	// instead of the checkpoint.
	importIndex = 2
)

func (i *importer) run(id string) error {
	i.config = singleVoter(id)
	if err := i.begin(); err != nil {
		return err
	}
	if err := i.createTopics(); err != nil {
		return err
	}
	for {
		b, err := i.x.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
		if err := i.add(b); err != nil {
			return err
		}
	}
	for _, step := range []func() error{
		i.skipToEnds, i.finishEntry, i.restoreHorizons, i.createConsumers, i.endFills, i.upgrade,
		i.restoreDeletedQueues, i.restoreAgeRaises, i.restoreDoubts, i.jump, i.flush, i.checkpoint,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// restoreHorizons gives the topics their clean offsets and horizons, so that a reader that has missed a tombstone still learns
// of it. That takes two swaps, since a horizon may rise only to an earlier clean offset.
func (i *importer) restoreHorizons() error {
	if err := i.flush(); err != nil {
		return err
	}
	var cleans, horizons []manifest.Compacted
	for _, t := range i.x.Header.Topics {
		if made, _ := i.m.Topic(t.Name); t.Clean > 0 {
			c := manifest.Compacted{Topic: made.ID, Mode: t.Config.Keys, Compaction: manifest.Compaction{Clean: min(t.Clean, t.Next)}}
			cleans = append(cleans, c)
			c.Horizon = min(t.Horizon, c.Clean)
			if c.Horizon > 0 && c.Horizon == c.Clean {
				// The export may have former null values below its horizon; see CleanForBackup. They must not go unnoticed (K2).
				c.MinHorizon = c.Horizon + 1
			}
			horizons = append(horizons, c)
		}
	}
	swap := manifest.Swap{Last: manifest.Number{Term: importTerm}}
	for _, all := range [][]manifest.Compacted{cleans, horizons} {
		for topics := range slices.Chunk(all, manifest.MaxCompacted) {
			swap.Compacted = topics
			swap.Last.Counter++
			if err := i.append(entry.Swap(&swap)); err != nil {
				return err
			}
		}
	}
	return nil
}

// createConsumers creates the cursors and queues of the export. Their topics must have all records by then.
func (i *importer) createConsumers() error {
	h := &i.x.Header
	if h.Consumers == nil {
		return nil
	}
	// Epochs come from the hash of the log. With the uuid in it, two imports of one file share no tokens.
	if err := i.append(entry.BindCluster(i.im.Cluster)); err != nil {
		return err
	}
	for _, c := range h.Consumers {
		change := entry.ConsumerChange{Op: entry.Ensure, Progress: c.Progress, Time: h.MadeAt}
		if err := i.append(entry.ChangeConsumer(change)); err != nil {
			return err
		}
		for page := range slices.Chunk(c.Pages, 1) {
			change.Op = entry.Restore
			change.Pages = page
			if err := i.append(entry.ChangeConsumer(change)); err != nil {
				return err
			}
		}
	}
	return nil
}

// begin installs the checkpoint that the log starts at, with the configuration
// and the first offset of "default".
func (i *importer) begin() error {
	first := export.Default(i.x.Header.Contents(0)).First
	i.m = machine.NewAt(i.im.Cluster, importIndex, importTerm, record.Position(first))
	i.index = importIndex
	return installState(i.store, i.m, i.config)
}

// installState makes an empty log start after m's last entry.
func installState(s *raftstore.Store, m *machine.Machine, config raft.Configuration) error {
	if err := s.SetTerm(m.Term()); err != nil {
		return err
	}
	in := s.NewSink(raftstore.Checkpoint{Index: m.Applied, Term: m.Term(), Next: m.Next, Bytes: m.Bytes, Config: config, ConfigIndex: m.Applied}, nil)
	defer in.Discard()
	if err := m.Snapshot().Write(in); err != nil {
		return err
	}
	return s.Install(in)
}

// importLimits returns limits that admit the whole export. The first leader replaces them with its own. They are
// doubled so that, until then, the node does not warn that one is nearly reached.
func importLimits(h *export.Header) entry.Limits {
	topics := uint32(2 * len(h.Topics))
	consumers := uint32(2 * len(h.Consumers))
	n := entry.Counts{Topics: max(topics, defaults.MaxTopics), Cursors: max(consumers, defaults.MaxCursors), Queues: max(consumers, defaults.MaxQueues)}
	var rows uint32
	for _, c := range h.Consumers {
		for _, p := range c.Pages {
			rows += uint32(len(p.Rows))
		}
	}
	return entry.Limits{
		Max: n.Topics, Cursors: n.Cursors, Queues: n.Queues, Share: n, Jobs: max(2*rows, defaults.MaxJobs),
		PerMinute: defaults.TopicsPerMinute, RequestIDs: defaults.MaxRequestIDs, RequestIDAge: defaults.RequestIDAge,
	}
}

// createTopics sets the format, and creates the topics that the export lists.
func (i *importer) createTopics() error {
	topics := i.x.Header.Topics
	if err := i.append(entry.SetFormat(i.x.Header.Format(), importLimits(&i.x.Header))); err != nil {
		return err
	}
	for _, t := range slices.SortedFunc(slices.Values(topics), func(a, b export.Topic) int { return cmp.Compare(a.ID, b.ID) }) {
		c := entry.TopicChange{
			Op: entry.Create, Name: t.Name, ID: t.ID, Config: t.Config, KafkaSettings: t.KafkaSettings, First: t.First, Time: i.x.Header.MadeAt,
			HasTransactions: t.HasTransactions,
		}
		i.topics[t.Name] = t
		if t.Config.AppendOnly {
			// A narrowed export may end before that offset, and the new cluster names the writers of its own records.
			c.AppendOnlyFrom = min(t.AppendOnlyFrom, t.Next)
		}
		if t.Name == record.DefaultTopic {
			c.Op = entry.Update
			c.Fields = t.Config.NonZero() | record.SetsRetainAge // an update sets at least one field
			c.IsKafka = t.KafkaSettings != ""
			c.ID = 0
			c.First = 0
		}
		if err := i.append(entry.ChangeTopic(c)); err != nil {
			return err
		}
		if t.First < t.Floor || t.Gaps != nil {
			i.filled[t.Name] = t.First
		}
		if t.First < t.Floor {
			if err := i.append(entry.ChangeKeep(entry.Keep{Op: entry.BeginFill, Topic: t.Name, To: entry.Boundary{Offset: t.Floor}})); err != nil {
				return err
			}
		}
	}
	return nil
}

// add puts a batch into the entry being gathered.
func (i *importer) add(b *export.Batch) error {
	t := i.topics[b.Topic]
	part := record.Part{Topic: b.Topic, Count: b.Count, Records: b.Records, NamesPartition: t.Config.IsPartitioned()}
	// The tombstone of an erasure has the same mark, which lets it expire as the last record.
	endsWithErasedKey := t.EndsWithErasedKey && len(b.Records) > 0 && b.FirstOffset+record.Offset(b.Count) == t.Next
	part.IsExempt = t.Config.AppendOnly || endsWithErasedKey
	if len(b.Records) == 0 { // a hole, which has no time if no record follows it
		part.Conditional = true
		part.Expected = b.FirstOffset
		b.Timestamp = cmp.Or(b.Timestamp, i.x.Header.MadeAt)
	}
	i.newest = b.Timestamp
	if _, maySkip := i.filled[b.Topic]; maySkip {
		if err := i.skipTo(b.Topic, b.FirstOffset); err != nil {
			return err
		}
		i.filled[b.Topic] = b.FirstOffset + record.Offset(b.Count)
	}
	if err := i.addPart(part); err != nil {
		return err
	}
	i.noteNulls(&t, b)
	if i.im.Progress == nil {
		return nil
	}
	return i.im.Progress(i.x.Records())
}

func (i *importer) addPart(p record.Part) error {
	h := entry.Batch{Count: p.Count, Timestamp: i.newest, Parts: []record.Part{p}}
	if i.batches > 0 && len(i.data)+h.Size() > entry.FullBytes {
		if err := i.finishEntry(); err != nil {
			return err
		}
	}
	i.data = entry.AppendParts(i.data, &h)
	i.batches++
	return nil
}

// endFills leaves the pinned records to the restored queues.
func (i *importer) endFills() (err error) {
	for _, t := range i.x.Header.Topics {
		if t.First < t.Floor && err == nil {
			err = i.append(entry.ChangeKeep(entry.Keep{Op: entry.EndFill, Topic: t.Name}))
		}
	}
	return err
}

// restoreDeletedQueues needs format 6.
func (i *importer) restoreDeletedQueues() error {
	for _, t := range i.x.Header.Topics {
		for _, name := range t.DeletedQueues.All() {
			queue := entry.Progress{Consumer: record.Consumer{Topic: t.Name, Name: name, Queue: true}, QueueConfig: record.DefaultQueueConfig()}
			if err := i.append(entry.ChangeConsumer(entry.ConsumerChange{Op: entry.NoteDeleted, Progress: queue})); err != nil {
				return err
			}
		}
	}
	return nil
}

// restoreAgeRaises needs format 6.
func (i *importer) restoreAgeRaises() error {
	for _, t := range i.x.Header.Topics {
		if t.AgeRaises == nil {
			continue
		}
		if err := i.append(entry.ChangeKeep(entry.Keep{Op: entry.NoteRaises, Topic: t.Name, Raises: t.AgeRaises})); err != nil {
			return err
		}
	}
	return nil
}

// upgrade switches to the newest format.
//
// It goes by way of format 5. A switch straight past it would make every topic with the newest records keep its null values, so
// that even one without any would need format 6 in its backups and copies.
func (i *importer) upgrade() error {
	limits := importLimits(&i.x.Header)
	if err := i.append(entry.SetFormat(entry.Format5, limits)); err != nil {
		return err
	}
	return i.append(entry.SetFormat(entry.NewestFormat, limits))
}

// finishEntry turns the gathered batches into an entry.
func (i *importer) finishEntry() error {
	if i.batches == 0 {
		return nil
	}
	if err := i.keepNulls(); err != nil {
		return err
	}
	data := entry.BeginData(nil, i.batches)
	data = append(data, i.data...)
	i.data = i.data[:0]
	i.batches = 0
	return i.append(data)
}

// append adds an entry to the entries that the next flush stores.
func (i *importer) append(data []byte) error {
	i.index++
	i.logs = append(i.logs, &raft.Log{Index: i.index, Term: importTerm, Type: raft.LogCommand, Data: data, AppendedAt: time.Now()})
	i.bytes += len(data)
	if i.bytes < importFlushBytes {
		return nil
	}
	return i.flush()
}

// flush stores and applies the entries, as a node does.
func (i *importer) flush() error {
	if len(i.logs) == 0 {
		return nil
	}
	if err := i.store.StoreLogs(i.logs); err != nil {
		return err
	}
	i.result = machine.Result{Outcomes: i.result.Outcomes[:0], Accepted: i.result.Accepted[:0]}
	for _, l := range i.logs {
		if _, err := i.m.Apply(l.Index, l.Term, false, l.Data, &i.result); err != nil {
			return err
		}
		// A refusal is no error of the machine, so the import would otherwise succeed without that topic or consumer.
		if i.result.Change != machine.Accepted {
			return fmt.Errorf("the new cluster refuses a topic, a cursor or a queue of the export: %v", i.result.Change)
		}
	}
	for _, o := range i.result.Outcomes {
		// Each batch has one part. After a refusal, the later records of its topic would get wrong offsets.
		if v := o.Parts[0].Verdict; v != machine.Accepted {
			return fmt.Errorf("the new cluster refuses records of the export: %v", v)
		}
	}
	i.logs = nil
	i.bytes = 0
	log := i.store.Log()
	log.SetCommitted(i.m.Applied)
	if err := log.Publish(i.result.Accepted); err != nil {
		return fmt.Errorf("publish offsets: %w", err)
	}
	if i.m.Bytes-i.checkpointed >= max(importCheckpointBytes, 4*i.store.StateBytes()) {
		return i.checkpoint()
	}
	return nil
}

// checkpoint takes a checkpoint of the applied state. It first syncs the offset index.
func (i *importer) checkpoint() error {
	// A start replays only the entries after the checkpoint, so the earlier offsets must be durable.
	if err := i.store.Log().SyncOffsets(); err != nil {
		return fmt.Errorf("sync offsets: %w", err)
	}
	sink, err := i.store.Snapshots().Create(raft.SnapshotVersionMax, i.index, importTerm, i.config, importIndex, nil)
	if err != nil {
		return err
	}
	if k, ok := sink.(*raftstore.Sink); ok {
		k.Cover(i.m.Next, i.m.Bytes)
	}
	if err := i.m.Snapshot().Write(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	i.checkpointed = i.m.Bytes
	return sink.Close()
}
