package e2e_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/internal/wire/protocol"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
)

// startFormat2 starts the nodes and the proxy of v0.2.0. In format 2, an election would stop the queues for a lease.
func startFormat2(t *testing.T) *world {
	old := programsBeforePacks(t)
	return startStable(t, func(o *harness.Options) { o.Bin = old })
}

// Format 2 stores no leases. So after the migration, a queue with by_key waits for one lease, while old receipts
// still finish their jobs.
//
// The jobs 0, 1 and 7 run, 2 waits for its retry, 3 is dead, and 4 to 6 wait for the keys of 0 to 2.
func TestUpgradeOlderKeepsJobs(t *testing.T) {
	suite.Join(t, "upgrade-older")
	t.Parallel()
	w := startFormat2(t)
	u := consumerWorld{w, logv1.NewTopicsClient(w.naive())}
	q := w.newKeyedQueue("mail", "abcdabcd")
	q.requireDue("", attempts{0: 1, 1: 1, 2: 1, 3: 1})
	for _, req := range []*logv1.AckRequest{
		{Receipts: []string{q.receipts[2]}, Action: logv1.AckAction_ACK_ACTION_RETRY, DelayMs: uint32(time.Hour.Milliseconds())},
		{Receipts: []string{q.receipts[3]}, Action: logv1.AckAction_ACK_ACTION_GIVE_UP},
	} {
		req.Topic, req.Queue = "mail", consumerName
		resp, err := u.topics.Ack(w.ctx, req)
		q.requireOK(resp.GetResults(), err)
	}
	q.requireDue("", attempts{7: 1})

	w.kill(w.Nodes...)
	w.upgradeByFullStop()
	q.Queue = w.clientOf(w.proxy).Topic("mail").Queue(consumerName)
	q.requireDue("", attempts{})
	q.requireOK(q.Ack(w.ctx, q.receipts[7]))
	u.failOver()
	q.requireDue("", attempts{})

	_, err := q.RunNow(w.ctx, 1, 2) // ends their waits
	require.NoError(t, err)
	q.requireDue("", attempts{1: 1, 2: 2})
	q.requireOK(q.Ack(w.ctx, q.receipts[0], q.receipts[1], q.receipts[2]))
	q.requireDue("", attempts{4: 1, 5: 1, 6: 1})
	w.viaProxy(bin, "queue", "redrive", "-topic=mail", consumerName)
	require.EqualValues(t, 8, w.topicNextOffset("client", "mail"), "format 2 has only the letter of job 3, which no redrive appends")
}

// If a migrated topic gets keys, its records of format 2 count.
func TestUpgradeOlderToKeys(t *testing.T) {
	suite.Join(t, "upgrade-older")
	t.Parallel()
	w := startFormat2(t)
	w.createTopics("t")
	_, err := logv1.NewTopicsClient(w.naive()).Produce(w.ctx, &logv1.TopicProduceRequest{Topic: "t", Record: &logv1.Record{Key: []byte("k"), Value: []byte("old")}})
	require.NoError(t, err)

	w.upgradeByFullStop()
	w.admin(bin, "topic", "set", "-keys", "history", "t")
	topic := w.clientOf(w.proxy).Topic("t")
	_, err = topic.Key("k").IfAbsent().Append(w.ctx, "", &logv1.Record{})
	require.Equal(t, apierr.ReasonConflict, apierr.ReasonOf(err), err)
	got, err := topic.Key("k").Get(w.ctx)
	require.NoError(t, err)
	require.Equal(t, "old", string(got.GetValue()))
}

// tooOld returns the part of protocol.TooOld's message that follows the peer's name.
func tooOld() string { return strings.TrimSpace(protocol.TooOld("").Error()) }

// Whichever side is of v0.5.0, the user gets the one error, which says what to do.
func TestUpgradeOlderPeersAreTooOld(t *testing.T) {
	suite.Join(t, "upgrade-older")
	t.Parallel()
	old := tooOldPrograms(t)
	for name, m := range map[string]mix{
		"old programs": {nodes: bin, programs: old},
		"old nodes":    {nodes: old, programs: bin},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, target := prepareManaged(t), prepareManaged(t)
			w.startWith(w.Nodes[0], m.nodes)
			target.startWith(target.Nodes[0], m.nodes)

			backup := filepath.Join(t.TempDir(), "backup")
			out, err := w.adminCommand(m.programs, "backup", "-o", backup).CombinedOutput()
			require.Error(t, err, "%s", out)
			require.Contains(t, string(out), tooOld())
			require.NoFileExists(t, backup)

			w.logs(w.startMirror(m.programs, target), tooOld())

			if m.programs == bin { // a node cannot tell a proxy of v0.5.0 from a newer one
				w.proxy.Path = filepath.Join(m.programs, "logproxy")
				require.NoError(t, w.proxy.Start())
				w.logs(w.proxy.Process, tooOld())
			}
		})
	}
}

func TestUpgradeOlderMembersPostponeTheMigration(t *testing.T) {
	suite.Join(t, "upgrade-older")
	t.Parallel()
	old := tooOldPrograms(t)
	prepare(t, nil, func(o *harness.Options) { o.Bin = old }).requireMigrationPostponed(old)
}

// An operator may forget the switch to format 6 before the next rolling upgrade.
func TestUpgradeLatestBegunInFormat5DoesNoHarm(t *testing.T) {
	suite.Join(t, "upgrade")
	t.Parallel()
	old := oldPrograms(t)
	w := prepare(t, nil, func(o *harness.Options) { o.Bin = old })
	w.installCluster(format5Cluster)
	w.requireMigrationPostponed(old)
}

// requireMigrationPostponed starts old programs in format 5. While one of their nodes runs, current nodes change nothing, even as a
// majority or as the leader. They can be rolled back.
func (w *world) requireMigrationPostponed(old string) {
	w.up()
	load := w.loadOf(w.proxy, "meanwhile")
	load.more(50)
	upgraded := w.others(w.leader())
	for _, n := range upgraded {
		w.stop(n)
		w.bootWith(bin, n)
		w.awaitNotReadyReason(n, "stop all nodes", "v0.6.0")
		w.winElection(n)
		load.more(50)

		_, err := produce(w.ctx, w.dial("client", n), "refused")
		require.Error(w.t, err)
	}
	w.requireFormat(entry.Format5, upgraded...)
	for _, n := range upgraded {
		w.restart(n, old)
	}
	w.elect(upgraded[0])
	load.more(50)
	load.finish()
}

// winElection is elect for a node that yields its leadership at once.
func (w *world) winElection(n *harness.Node) {
	w.t.Helper()
	const won = `raft state.*state\W+leader`
	before := w.countInLog(n, won)
	w.until(n.Name+" wins an election", func() error {
		leader := w.leader()
		if w.countInLog(n, won) > before {
			return nil
		}
		return errors.Join(fmt.Errorf("%s leads", leader.Name), w.handOver(leader, n))
	})
}
