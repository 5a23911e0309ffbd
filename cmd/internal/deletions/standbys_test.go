package deletions

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/mirror"
)

// This file has the further clusters that get a topic: a mirror's targets, and imports. Each is a single node that lives
// within one story, and is compared with the model of the source.

func (w *world) newStandby(site int) *cluster {
	return newCluster(w.t, site, 1, entry.NewestFormat)
}

// openMirror returns a mirror of a topic, which reaches only some of the clusters.
func (w *world) openMirror(t *topic, from, to *cluster, reachable ...*cluster) *mirror.Mirror {
	file := config.DefaultMirror()
	file.Mirror.From, file.Mirror.To, file.Mirror.Topics = from.endpoint(), to.endpoint(), []string{t.name}
	m, err := mirror.Open(file, hclog.New(&hclog.LoggerOptions{Name: "mirror", Output: &w.cluster.log}))
	require.NoError(w.t, err)
	m.SetDialer(func(ctx context.Context, address string) (net.Conn, error) {
		for _, c := range reachable {
			if slices.Contains(c.endpoint().Addresses, address) {
				return c.network.dialTCP(ctx, address)
			}
		}
		return nil, syscall.ECONNREFUSED
	})
	return m
}

// catchUp runs a new mirror until the target has what the source has, and compares the copy with the model.
func (w *world) catchUp(t *topic, from, to *cluster) {
	w.logf("mirror %s from site %d to site %d", t.name, from.site, to.site)
	from.leader()
	to.leader()
	m := w.openMirror(t, from, to, from, to)
	defer m.Close()
	stop := testutil.Start(w.t.Context(), m.Follow) // only Follow links the clusters
	for deadline := time.Now().Add(callTimeout); len(m.Last().Topics) == 0 && time.Now().Before(deadline); {
		time.Sleep(10 * time.Millisecond)
	}
	require.NoError(w.t, stop())
	ctx, cancel := context.WithTimeout(w.t.Context(), callTimeout)
	defer cancel()
	if err := m.CatchUp(ctx); err != nil {
		w.violation("call failed", "the mirror of %s: %v", t.name, err)
	}
	w.check()
	w.checkCopy(ctx, t, to)
}

// checkCopy follows "An erasure also takes a record's dead letters. A mirror repeats it in its target, also after a pause and
// through a chain." Each cluster compacts by itself.
func (w *world) checkCopy(ctx context.Context, source *topic, c *cluster) {
	seen, err := w.readAll(ctx, c.leader().client, keys[0])
	require.NoError(w.t, err)
	for _, t := range w.withLetters(source.name) {
		s := seen[t.name]
		if s == nil || s.Next != t.next() {
			w.violation("wrong end", "topic %s ends at %d, and its copy is %v", t.name, t.next(), s)
		}
		for _, r := range t.records {
			if got := s.records[r.offset]; got != nil {
				w.checkContent(t, r, got)
				w.countIf("erasure in a copy", r.isErased)
			} else if r.isReadable() && r.deletedBy == nil {
				w.violation("deleted without a cause", "the copy of %s", describeRecord(t, r))
			}
		}
		for _, q := range s.queues {
			for offset, j := range q.jobs {
				w.checkContent(t, t.records[offset], j.Record)
			}
		}
	}
}

// mirroredTopic erases records before and after a chain of mirrors has copied them. Then the first target is promoted by force.
func mirroredTopic(w *world, t *topic, detour func() bool) {
	onLetters((*world).deleteTopic)(w, t) // those of an earlier topic
	w.setTopic(t, change{"RetainAge": time.Hour, "Keys": pick(w, record.NoKeys, record.KeysHistory)})
	first, second := w.newStandby(1), w.newStandby(2)
	defer first.close()
	defer second.close()
	first.start(first.nodes[0])
	second.start(second.nodes[0])
	q := w.newQueue(t, nil, 6)
	w.work(t, q, giveUp, giveUp, ack)
	w.eraseRecord(t, t.records[5])
	w.catchUp(t, w.cluster, first)
	w.catchUp(t, first, second)

	w.eraseRecord(t, t.records[1])
	w.produceSome(t, 0)
	w.eraseRecord(t, t.records[t.next()-1])
	if !detour() {
		w.catchUp(t, w.cluster, first)
	}
	w.eraseKey(t, keys[0])
	first.restart()
	w.halt(w.cluster.leader())
	w.catchUp(t, w.cluster, first)
	w.catchUp(t, first, second)

	kept := t.next()
	w.produceSome(t, 0)
	w.logf("promote site %d by force", first.site)
	m := w.openMirror(t, w.cluster, first, first)
	defer m.Close()
	_, err := m.Promote(w.t.Context(), "", true)
	require.NoError(w.t, err)
	w.checkSuccessor(first, t, kept, t.ends())
	w.counts["gap in a promotion"]++
	w.check()
}

// importedTopic imports one backup twice, each time after further records have got offsets.
func importedTopic(w *world, t *topic, _ func() bool) {
	w.setTopic(t, change{"RetainAge": time.Hour})
	w.produceSome(t, 0)
	w.backUp(t)
	saved := w.backups[t.name]
	require.NotNil(w.t, saved)
	kept := t.next()
	w.produceSome(t, 0)
	ends := t.ends()
	for range 2 {
		ends = append(ends, w.importBackup(saved, t, kept, ends))
		w.sleep(time.Second)
	}
	w.counts["gap in an import"]++
}

// importBackup returns the end of the topic in a new cluster, after checkSuccessor.
func (w *world) importBackup(saved *savedTopic, t *topic, kept uint64, ends []uint64) uint64 {
	w.logf("import the backup of %s", saved.madeAt.UTC().Format(timeFormat))
	c := w.newStandby(1)
	defer c.close()
	n := c.nodes[0]
	// Virtual time begins in 2000, and the targets of jumps rise only from 2025 on.
	jumpTo := record.JumpTarget(time.Now().AddDate(30, 0, 0))
	im := offline.Import{FS: n.disk, Home: n.file.DataDir, Dir: datadir.Subdir, Name: n.file.Name, JumpTo: jumpTo}
	_, err := im.Run(bytes.NewReader(saved.file))
	require.NoError(w.t, err)
	c.start(n)
	return w.checkSuccessor(c, t, kept, ends)
}

// ends returns each offset at which a reader or a producer of the topic may stand.
func (t *topic) ends() (ends []uint64) {
	for end := t.lowest; end <= t.next(); end++ {
		ends = append(ends, end)
	}
	return ends
}

// checkSuccessor applies the rules of gaps_test.go to a cluster that has lost the records of a topic from the offset kept on.
// It appends a record there, and returns the new end.
func (w *world) checkSuccessor(c *cluster, t *topic, kept uint64, ends []uint64) uint64 {
	topic := c.leader().client.Topic(t.name)
	ctx, cancel := context.WithTimeout(w.t.Context(), callTimeout)
	defer cancel()
	offsets, err := topic.Offsets(ctx)
	require.NoError(w.t, err)
	if end := slices.Max(ends); offsets.Next < end {
		w.violation("offset given out twice", "%s has given out the offsets below %d, and continues at %d", t.name, end, offsets.Next)
	}
	fresh := &logv1.Record{Value: fmt.Append(nil, "after ", ends)}
	for _, end := range filter(ends, func(end uint64) bool { return end > kept }) {
		if err := topic.ProduceAt(ctx, "", end, fresh); apierr.ReasonOf(err) != apierr.ReasonConflict {
			w.violation("not refused", "a produce expects offset %d of %s, the record before that is lost, and it gets %v", end, t.name, err)
		}
	}
	if err := topic.ProduceAt(ctx, "", kept, fresh); err != nil { // "that of its start holds until the next record"
		w.violation("call failed", "a produce expects offset %d of %s, where its gap begins: %v", kept, t.name, err)
	}
	for _, from := range ends {
		var last *logv1.Record
		err := topic.ConsumeRange(ctx, from, offsets.Next+1, func(r *logv1.Record) error {
			last = r
			return nil
		})
		if err != nil || last.GetOffset() != offsets.Next || !bytes.Equal(last.GetValue(), fresh.Value) {
			w.violation("reader misses the gap", "a read of %s from %d ends with %.40v, and not at offset %d: %v", t.name, from, last, offsets.Next, err)
		}
	}
	return offsets.Next + 1
}

func TestAMirrorsTargetsFollowErasuresAndLeaveAGap(t *testing.T) {
	require.NotZero(t, withOneTopic(t, func(w *world, t *topic) { mirroredTopic(w, t, never) })["erasure in a copy"])
}

func TestEachImportLeavesAGap(t *testing.T) {
	withOneTopic(t, func(w *world, t *topic) { importedTopic(w, t, never) })
}
