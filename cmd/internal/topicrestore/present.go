package topicrestore

import (
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/cmd/internal/backup"
	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/apiconf"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/internal/wire/topiclist"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// This file judges and removes what the cluster has under the restored name.

// presentTopic is the topic in the cluster, or a topic of its dead letters.
type presentTopic struct {
	name       string
	id         uint64
	partitions int
	offsets    uint64 // that can be read
	consumers  int
	isWritten  bool // it has had records, or was started at an offset
	// obstacle says why the topic cannot be deleted, and what to do; "": it can. If it was never written, the restore fills it in place.
	obstacle string
}

// presentTopics returns the described topics that are no copies of this restore. A topic precedes its dead letters.
func (j *job) presentTopics(ctx context.Context, d *description) (sorted []*presentTopic, _ error) {
	byName := map[string]*presentTopic{}
	hasQueue := map[string]bool{}
	for _, row := range d.GetTopics() {
		name := record.BaseTopic(row.GetName())
		consumers, err := consumersOf(row)
		if err != nil {
			return nil, err
		}
		hasQueue[name] = hasQueue[name] || slices.ContainsFunc(consumers, func(c entry.Progress) bool { return c.Queue })
		if o := row.GetOrigin(); o != nil && !o.GetPromoted() && o.GetClusterId() == j.dir.state.Peer {
			continue
		}
		t := byName[name]
		if t == nil {
			t = &presentTopic{name: name}
			byName[name] = t
		}
		t.partitions++
		t.offsets += readableOffsets(row)
		t.consumers += consumerCount(row)
		t.isWritten = t.isWritten || row.GetNext() > 0
		if row.GetName() != name {
			continue
		}
		t.id = row.GetId()
		t.obstacle, err = j.obstacleOf(ctx, row)
		if err != nil {
			return nil, err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		t := byName[name]
		source, isLetters := strings.CutSuffix(name, record.DeadSuffix)
		sourceStays := byName[source] == nil || byName[source].obstacle != "" // nil: it is a copy already
		if t.obstacle == "" && isLetters && hasQueue[source] && sourceStays {
			t.obstacle = fmt.Sprintf("takes the dead letters of a queue of topic %q: delete that queue", source)
		}
		sorted = append(sorted, t)
	}
	return sorted, nil
}

func (j *job) obstacleOf(ctx context.Context, t *nodev1.MirrorTopic) (string, error) {
	var listed *logv1.Topic
	err := j.cluster.call(ctx, func(ctx context.Context) (err error) {
		listed, err = topiclist.Find(ctx, logv1.NewTopicsClient(j.cluster.leader.Conn()), t.GetName())
		return err
	})
	switch {
	case listed.GetProtected():
		return "is protected: remove it from topics.protect on every node and reload", err
	case apiconf.FromNode(t).AppendOnly:
		return "is append-only: end that with logd topic set -append-only=false", err
	}
	return "", err
}

// checkPresent returns the topics that stand in the way, or the reason why the restore must not begin.
func (j *job) checkPresent(ctx context.Context, d *description) ([]*presentTopic, error) {
	name := j.name()
	switch l := d.holder(name); {
	case l == nil:
	case l.GetRestore():
		return nil, fmt.Errorf("another restore of topic %q is unfinished; resume it in its own -work-dir, or end it with logd topic restore -abort %s", name, cli.NameArg(name))
	case entry.MirrorOp(l.GetState()) == entry.Seal:
		return nil, fmt.Errorf("topic %q is sealed, because cluster %s takes over; restore it there, or under another name with -as", name, l.GetPeer())
	default:
		return nil, fmt.Errorf("topic %q is a mirror's copy of cluster %s; restore it there, or with -as under a name that the mirror does not cover", name, l.GetPeer())
	}
	topics, err := j.presentTopics(ctx, d)
	if err != nil {
		return nil, err
	}
	if err := checkDeletions(topics, j.Replace); err != nil {
		return nil, err
	}
	if age := d.declaredAge(name); age != 0 && j.RetainAge != nil && *j.RetainAge != age {
		return nil, fmt.Errorf("topic %q has a topic block, which would replace -retain-age by %s; change the block, or restore under another name with -as", name, syntax.Duration(age))
	}
	return topics, nil
}

func checkDeletions(topics []*presentTopic, mayReplace bool) error {
	for _, t := range topics {
		if t.isWritten && t.obstacle != "" {
			return fmt.Errorf("topic %q cannot be replaced, since it %s, or restore under another name with -as", t.name, t.obstacle)
		}
	}
	for _, t := range topics {
		if t.isWritten && !mayReplace {
			return fmt.Errorf("topic %q exists, and has had records. With -replace, the restore backs it up and deletes it; -as restores under another name", t.name)
		}
	}
	return nil
}

// declaredAge returns the age that a topic block may give the named topic once it is restored, or 0.
func (d *description) declaredAge(name string) time.Duration {
	if t := d.row(name); t.GetDeclared() {
		return apiconf.FromNode(t).RetainAge
	}
	return 0
}

func readableOffsets(t *nodev1.MirrorTopic) uint64 {
	return record.GapsOf(t.GetGaps()).Count(record.Offset(t.GetLowest()), record.Offset(t.GetNext()))
}

// clear saves and deletes the present topic and its dead letters. The link has fenced their clients, so the backup misses nothing.
func (j *job) clear(ctx context.Context) error {
	d, err := j.describeAtRest(ctx)
	if err != nil {
		return err
	}
	topics, err := j.presentTopics(ctx, d)
	if err != nil {
		return err
	}
	if err := checkDeletions(topics, j.dir.state.MayReplace); err != nil {
		return j.giveUp(ctx, err)
	}
	isWorthSaving := func(t *presentTopic) bool { return t.isWritten || t.consumers > 0 }
	// After a kill between two deletions, another backup would lack the first topic.
	if slices.ContainsFunc(topics, isWorthSaving) && !j.dir.hasReplaced() {
		if err := j.save(ctx); err != nil {
			return fmt.Errorf("back up the present topic: %w", cli.Explain(err))
		}
	}
	if slices.ContainsFunc(topics, func(t *presentTopic) bool { return t.name == j.name() && t.isWritten }) {
		if err := j.keepNewerCursors(ctx, d); err != nil {
			return err
		}
	}
	for _, t := range topics {
		if t.obstacle != "" {
			continue
		}
		j.step(Deleting)
		if err := j.cluster.clear(ctx, j.dir.state.Peer, j.name(), t.id); err != nil {
			return fmt.Errorf("delete topic %q: %w", t.name, cli.Explain(err))
		}
	}
	return nil
}

// giveUp aborts a restore that cannot go on behind its fence, unless it may have deleted something.
func (j *job) giveUp(ctx context.Context, why error) error {
	if j.dir.hasReplaced() {
		return why
	}
	if err := j.cluster.abort(ctx, j.dir.state.Peer, j.name()); err != nil {
		return err
	}
	return fmt.Errorf("%w, and has changed nothing: %w", errAborted, why)
}

// describeLinked describes the topic, unless the restore was aborted.
func (j *job) describeLinked(ctx context.Context) (*description, error) {
	d, err := j.cluster.describe(ctx, j.name())
	if err == nil && d.linkState(j.dir.state.Peer) != entry.Follow {
		return nil, errAborted
	}
	return d, err
}

// describeAtRest waits until the present topic has no open transaction. One can still commit behind the fence, and a backup
// would lack its acknowledged records.
//
// It gives up after the timeout. A dead producer's transaction may stay open for an hour. Meanwhile the fence would stop other
// transactions halfway, and so the readers of their other topics.
func (j *job) describeAtRest(ctx context.Context) (d *description, _ error) {
	var deadline time.Time
	err := wait.Poll(ctx, 200*time.Millisecond, func() (_ bool, err error) {
		d, err = j.describeLinked(ctx)
		if err != nil {
			return false, err
		}
		isOpen := slices.ContainsFunc(d.GetTopics(), func(t *nodev1.MirrorTopic) bool { return len(t.GetOpen()) > 0 })
		switch {
		case isOpen && deadline.IsZero():
			j.step(Awaiting)
			deadline = time.Now().Add(j.cluster.connect.Timeout)
		case isOpen && time.Now().After(deadline):
			return false, j.giveUp(ctx, j.openError(ctx))
		}
		return !isOpen, nil
	})
	return d, err
}

// openError names the oldest open transaction of the present topic.
func (j *job) openError(ctx context.Context) error {
	name := "a transaction"
	_ = j.cluster.call(ctx, func(ctx context.Context) error { // the error serves without the name
		listed, err := logv1.NewTransactionsClient(j.cluster.leader.Conn()).List(ctx, &logv1.ListTransactionsRequest{Topic: j.name()})
		if open := listed.GetTransactions(); len(open) > 0 {
			name = fmt.Sprintf("the transaction %.100q", open[0].GetTransactionalId())
		}
		return err
	})
	return fmt.Errorf("%s of topic %q is still open after %v; end it with logd transaction abort, or raise -timeout", name, j.name(), j.cluster.connect.Timeout)
}

func (j *job) save(ctx context.Context) error {
	j.step(Saving)
	progress := cli.ShowCounter(j.env, "backing up", "records")
	defer progress.Stop()
	o := backup.Options{Topic: j.name(), WithLetters: true, To: math.MaxUint64, Timeout: j.cluster.connect.Timeout, Progress: progress.Store}
	return files.Create(j.dir.replacedFile(), 0o600, func(w io.Writer) error {
		if _, err := backup.Write(ctx, j.cluster.leader.Client, w, o); err != nil {
			return err
		}
		// After an abort, clients may have written records that this file lacks.
		_, err := j.describeLinked(ctx)
		return err
	})
}
