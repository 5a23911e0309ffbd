package partitions

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/mirror"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// This file has the copies of the twins: a standby, and restores. Each must keep the order of the log.

// mirrored selects the twins' topics. A promotion needs the patterns sorted.
var mirrored = []string{"growing*", "one*", "seven*"}

// standby is a cluster of one node, with the mirror that fills it.
type standby struct {
	cluster    *devcluster.Cluster
	client     *client.Client
	mirror     *mirror.Mirror
	stopMirror func() error
}

func endpointOf(c *devcluster.Cluster) (end config.MirrorCluster) {
	for _, n := range c.Nodes() {
		end.Addresses = append(end.Addresses, n.Addr())
	}
	files := c.Files(tlsconf.RoleAdmin)
	end.TLS = config.TLS{CAFile: files.CA, CertFile: files.Cert, KeyFile: files.Key}
	return end
}

// addStandby begins a first copy into a new cluster.
func (w *world) addStandby() {
	w.logf("add a standby")
	c := clustertest.Start(w.t, func(o *devcluster.Options) { o.Nodes = 1 })
	s := &standby{cluster: c, client: clustertest.Dial(w.t, c)}
	w.standby = s
	w.startMirror()
	w.t.Cleanup(func() { _ = s.stopMirror() })
}

func (w *world) startMirror() {
	file := config.DefaultMirror()
	file.Mirror.From, file.Mirror.To, file.Mirror.Topics = endpointOf(w.cluster), endpointOf(w.standby.cluster), mirrored
	m, err := mirror.Open(file, hclog.NewNullLogger())
	require.NoError(w.t, err)
	w.standby.mirror = m
	w.standby.stopMirror = testutil.Start(w.ctx, func(ctx context.Context) error {
		defer m.Close()
		return m.Follow(ctx)
	})
}

func (w *world) restartMirror() {
	w.logf("restart the mirror")
	require.NoError(w.t, w.standby.stopMirror())
	w.startMirror()
}

// failOver promotes the standby while its mirror and the readers are busy. The source goes on as before.
func (w *world) failOver() {
	w.endTransaction()
	w.logf("let the standby catch up")
	s := w.standby
	for _, tw := range w.twins {
		w.awaitRecords(s.client.Topic(tw.jobTopic()), len(w.scanTopic(w.client.Topic(tw.jobTopic()))))
	}
	require.Eventually(w.t, func() bool { return s.mirror.Last().State == "following" }, patience, 5*time.Millisecond)
	for range 3 {
		w.putInPartition()
		w.writeThroughKafka()
	}
	for _, tw := range w.twins {
		w.checkRivalries(tw)
	}
	w.put()
	w.transact()
	w.put()
	w.logf("promote the standby")
	w.promote()
	aborted := w.open.writes
	w.check()
	for _, tw := range w.twins {
		source := slices.DeleteFunc(w.scanTopic(w.client.Topic(tw.jobTopic())), func(r write) bool {
			return slices.ContainsFunc(aborted, func(open openWrite) bool { return open.write == r })
		})
		jobs := s.client.Topic(tw.jobTopic())
		got := w.scanTopic(jobs)
		require.Equal(w.t, source[:min(len(got), len(source))], got, "the standby's jobs of %s", tw.name)
		w.requireOrder(tw, w.scanTopic(s.client.Topic(tw.name)), "the standby")
		finished := w.checkCopiedCursors(jobs, tw, got)
		require.Equal(w.t, relayed(finished), w.scanTopic(s.client.Topic(tw.outputTopic())), "the standby's outputs of %s", tw.name)
	}
}

// promote makes the last call of a forced promotion. The command would first drain a source that still responds.
func (w *world) promote() {
	s := w.standby
	certificate, err := tlsconf.Load(s.cluster.Files(tlsconf.RoleAdmin))
	require.NoError(w.t, err)
	admin, err := client.Dial(s.cluster.Nodes()[0].Addr(), certificate.Client(tlsconf.ALPNgRPC, "", ""))
	require.NoError(w.t, err)
	defer admin.Close()
	status := s.mirror.Last()
	change := entry.MirrorChange{Op: entry.Promote, Peer: status.Source, Patterns: mirrored, JumpTo: record.JumpTarget(time.Now())}
	resp, err := nodev1.NewMirrorClient(admin.Conn()).ChangeLink(w.ctx, &nodev1.MirrorChangeRequest{ClusterId: status.Target, Change: entry.ChangeMirror(change)})
	require.NoError(w.t, err)
	require.Empty(w.t, resp.GetRefusal())
	if err := s.stopMirror(); err != nil {
		require.ErrorIs(w.t, err, mirror.ErrPromoted)
	}
}

// checkCopiedCursors requires that each cursor of a copy continues at one place in the order of its jobs. It returns the jobs that
// relayCursor has finished.
func (w *world) checkCopiedCursors(topic *client.Topic, tw *twin, jobs []write) (finished []write) {
	for _, r := range tw.rivalries {
		rest := []write{}
		for done := ""; ; {
			resp, err := topic.Cursor(r.cursor).Next(w.ctx, done, time.Millisecond)
			require.NoError(w.t, err)
			if resp.GetRecord() == nil && !resp.GetStandby() {
				break
			}
			rest = append(rest, writesOf(resp)...)
			done = cmp.Or(resp.GetDone(), done)
		}
		start := max(len(jobs)-len(rest), 0)
		require.Equal(w.t, append([]write{}, jobs[start:]...), rest, "the copy of cursor %s of %s", r.cursor, tw.name)
		if r.cursor == relayCursor {
			finished = jobs[:start]
		}
	}
	return finished
}

// restore backs the cluster up while the readers are busy, and restores the growing twin beside itself. A restore imports the backup
// into a node of its own, so this covers an import too.
func (w *world) restore() {
	w.endTransaction()
	w.put()
	w.logf("back up and restore")
	tw, dir := w.growing, w.t.TempDir()
	backup := filepath.Join(dir, "backup.logd")
	w.logd("backup", "-o", backup)
	restored := func(topic string) *client.Topic {
		name := "restored-" + topic
		w.logd("topic", "restore", "-i", backup, "-work-dir", filepath.Join(dir, name), "-no-erasures", "-as", name, "-yes", topic)
		return w.client.Topic(name)
	}
	keys, jobs := restored(tw.name), restored(tw.jobTopic())
	require.Equal(w.t, w.scan(tw), w.scanTopic(keys), "the restored keys")
	want := w.scanTopic(w.client.Topic(tw.jobTopic()))
	require.Equal(w.t, want, w.scanTopic(jobs), "the restored jobs")
	w.checkCopiedCursors(jobs, tw, want)
	for _, topic := range []string{tw.name, tw.jobTopic()} { // their cursors would count among those of the transactions
		_, err := logv1.NewTopicsClient(w.client.Conn()).DeleteTopic(w.ctx, &logv1.DeleteTopicRequest{Topic: "restored-" + topic})
		require.NoError(w.t, err)
	}
}

// logd runs a command as an administrator.
func (w *world) logd(args ...string) {
	files := w.cluster.Files(tlsconf.RoleAdmin)
	cmd := exec.CommandContext(w.ctx, filepath.Join(programs, "logd"), args...)
	cmd.Env = append(os.Environ(), "LOGD_ADDR="+w.cluster.Nodes()[0].Addr(), "LOGD_CACERT="+files.CA, "LOGD_CERT="+files.Cert, "LOGD_KEY="+files.Key)
	output, err := cmd.CombinedOutput()
	require.NoError(w.t, err, "logd %v: %s", args, output)
}
