package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

// Running jobs and retries of a queue with by_key survive the rolling upgrade by way of the bridge. A released proxy,
// worker, redrive and reader keep working.
func TestUpgradeOlderKeepsJobsByWayOfTheBridge(t *testing.T) {
	t.Parallel()
	u := startJobsUpgrade(t)
	bridge := bridgePrograms(t)
	finishWorker := u.startReleasedWorker()
	u.rollTo(bridge)
	u.mail.requireOK(u.mail.Retry(u.ctx, time.Hour, "", u.mail.receipts[7]))
	u.awaitOutputOf(bridge, `"format": 3`, "operator", "upgrade", "-yes", "-format", "json")
	u.requireJobsHeld()
	u.rollTo(bin)
	u.failOver()
	u.requireJobsHeld()
	u.finishJobs()
	u.redriveWithReleasedCommand()
	u.readWithReleasedPrograms()
	finishWorker()
}

// Format 2 stores no leases. So after a full stop, a queue with by_key waits for one lease, while old receipts count.
func TestUpgradeOlderKeepsJobsThroughAFullStop(t *testing.T) {
	t.Parallel()
	u := startJobsUpgrade(t)
	q := u.mail
	u.kill(u.Nodes...)
	u.bootWith(bin, u.Nodes...)
	require.NoError(t, u.Ready(u.ctx))
	u.requireJobsHeld()
	q.requireOK(q.Ack(u.ctx, q.receipts[7]))
	u.failOver()
	u.awaitState("mail", 0, logv1.JobState_JOB_STATE_LEASED)

	_, err := u.current.Topic("mail").Queue(consumerName).RunNow(u.ctx, 1, 2) // ends their waits
	require.NoError(t, err)
	q.requireDue("", attempts{1: 1, 2: 2})
	q.requireOK(q.Ack(u.ctx, q.receipts[0], q.receipts[1], q.receipts[2]))
	q.requireDue("", attempts{4: 1, 5: 1, 6: 1})
	u.logd("queue", "redrive", "-address", u.Proxy[1].Addr, "-topic=mail", consumerName)
	require.EqualValues(t, 9, u.topicNextOffset("client", "mail"), "the redrive appends the letter of job 3")
}

// jobsUpgrade is a released cluster, whose first proxy is never upgraded. In the queue mail, the jobs 0, 1 and 7 run, 2 waits
// for its retry, 3 is dead, and 4 to 6 wait for the keys of 0 to 2. The worker of job 1 is silent.
type jobsUpgrade struct {
	consumerWorld
	old     string
	current *client.Client // uses a current proxy
	mail    *keyedQueue
}

func startJobsUpgrade(t *testing.T) *jobsUpgrade {
	w, old, current := startFormat2(t, withLongHeartbeat) // in format 2, an election would stop the queues for a lease
	q := w.newKeyedQueue("mail", "abcdabcd")
	q.requireDue("", attempts{0: 1, 1: 1, 2: 1, 3: 1})
	q.requireOK(q.Retry(w.ctx, time.Hour, "", q.receipts[2]))
	q.requireOK(q.GiveUp(w.ctx, "", q.receipts[3]))
	q.requireDue("", attempts{7: 1})
	return &jobsUpgrade{consumerWorld{w, logv1.NewTopicsClient(w.naive())}, old, w.clientOf(current), q}
}

func (u *jobsUpgrade) requireJobsHeld() {
	u.t.Helper()
	u.mail.requireDue("", attempts{})
	u.mail.requireOK(u.mail.Extend(u.ctx, u.mail.receipts[0]))
}

// rollTo restarts each node with the program in that folder, and lets it lead.
func (u *jobsUpgrade) rollTo(programs string) {
	for _, n := range u.Nodes {
		u.restart(n, programs)
		u.elect(n)
		u.requireJobsHeld()
	}
}

func (u *jobsUpgrade) awaitState(topic string, offset uint64, want logv1.JobState) {
	u.t.Helper()
	u.until(fmt.Sprintf("job %d of %s is %s", offset, topic, want), func() error {
		j, err := u.current.Topic(topic).Queue(consumerName).Job(u.ctx, offset)
		if err == nil && j.GetState() != want {
			return fmt.Errorf("it is %v", j)
		}
		return err
	})
}

func reminder() *logv1.Record {
	return &logv1.Record{Key: []byte("k"), Value: []byte("reminder"), Timestamp: 1e18, Headers: []*logv1.Header{{Key: "by", Value: []byte("ann")}}}
}

// scheduleReminder appends job 8 of mail, once.
func (u *jobsUpgrade) scheduleReminder() error {
	_, err := u.current.Schedule(u.ctx, "reminder", "", client.After(24*time.Hour), u.current.Topic("mail").Part(reminder()))
	return err
}

// finishJobs uses the receipts of the released leader. Job 6 dies.
func (u *jobsUpgrade) finishJobs() {
	q := u.mail
	require.NoError(u.t, u.scheduleReminder())
	q.requireOK(q.Ack(u.ctx, q.receipts[0]))
	q.requireOK(q.Retry(u.ctx, 0, "", q.receipts[1]))
	q.requireDue("", attempts{1: 2, 4: 1})
	_, err := u.current.Topic("mail").Queue(consumerName).RunNow(u.ctx, 2, 7)
	require.NoError(u.t, err)
	q.requireDue("", attempts{2: 2, 7: 2})
	q.requireOK(q.Ack(u.ctx, q.receipts[1], q.receipts[2], q.receipts[4], q.receipts[7]))
	q.requireDue("", attempts{5: 1, 6: 1})
	q.requireOK(q.Ack(u.ctx, q.receipts[5]))
	q.requireOK(q.GiveUp(u.ctx, "", q.receipts[6]))
}

func (u *jobsUpgrade) runReleased(args ...string) string {
	cmd := exec.CommandContext(u.ctx, filepath.Join(u.old, "logd"), args...)
	cmd.Env = []string{"LOGD_ADDR=" + u.proxy.Addr}
	return testutil.CombinedOutput(u.t, cmd)
}

// The released command appends the letters of both formats. Nothing remains for the current one.
func (u *jobsUpgrade) redriveWithReleasedCommand() {
	u.awaitState("mail", 6, logv1.JobState_JOB_STATE_DEAD)
	u.runReleased("queue", "redrive", "-topic=mail", consumerName)
	u.awaitState("mail", 6, logv1.JobState_JOB_STATE_FINISHED)
	u.logd("queue", "redrive", "-address", u.Proxy[1].Addr, "-topic=mail", consumerName)
	u.mail.requireDue("", attempts{9: 1, 10: 1})
	u.mail.requireOK(u.mail.Ack(u.ctx, u.mail.receipts[9], u.mail.receipts[10]))
	u.mail.requireDue("", attempts{})
}

// Released readers cannot tell the scheduled record from an ordinary one at the same offset of another topic.
func (u *jobsUpgrade) readWithReleasedPrograms() {
	u.fill("twin", 0, 8)
	_, err := u.topics.Produce(u.ctx, &logv1.TopicProduceRequest{Topic: "twin", Record: reminder()})
	require.NoError(u.t, err)
	read := func(topic string) []string {
		resp, err := u.topics.Consume(u.ctx, &logv1.TopicConsumeRequest{Topic: topic, Offset: 8})
		require.NoError(u.t, err)
		encoded, err := proto.Marshal(resp.GetRecord()) // with any unknown fields
		require.NoError(u.t, err)
		byHTTP, err := harness.Get(u.ctx, "http://"+u.proxy.Addr+"/v1/topics/"+topic+"/records?from=8&n=1")
		require.NoError(u.t, err)
		byCursor := u.runReleased("consume", "-topic", topic, "-cursor=reader", "-n=9", "-format=json")
		return []string{string(encoded), byHTTP, strings.Split(byCursor, "\n")[8], u.runReleased("consume", "-topic", topic, "-from=8", "-n=1", "-format=json")}
	}
	require.Equal(u.t, read("twin"), read("mail"))
}

// startReleasedWorker starts logd work, whose first job runs until the returned function is called. That requires that no job has
// run twice, apart from one retry.
func (u *jobsUpgrade) startReleasedWorker() (finish func()) {
	const script = `job=$LOGD_RECORD_OFFSET/$LOGD_RECORD_ATTEMPT$(cat); echo $job >>"$0.runs"; while [ -e "$0" ]; do sleep 0.2; done; [ $job != 1/1 ]`
	u.newKeyedQueue("sms", "aa")
	gate := filepath.Join(u.t.TempDir(), "gate")
	require.NoError(u.t, os.WriteFile(gate, nil, 0o600))
	p := &harness.Process{Name: "worker", Path: filepath.Join(u.old, "logd"), Log: gate + ".log", Args: []string{
		"work", "-address", u.proxy.Addr, "-topic=sms", "-queue", consumerName, "-j=2", "-backoff=10ms", "--", "/bin/sh", "-c", script, gate,
	}}
	require.NoError(u.t, p.Start())
	u.t.Cleanup(func() { _ = p.Close() })
	u.until("the first job runs", func() error { _, err := os.Stat(gate + ".runs"); return err })
	return func() {
		u.awaitState("sms", 1, logv1.JobState_JOB_STATE_BLOCKED)
		_, err := u.current.Topic("sms").Schedule(u.ctx, client.After(100*time.Millisecond), &logv1.Record{Key: []byte("a"), Value: []byte("-later")})
		require.NoError(u.t, err)
		require.NoError(u.t, os.Remove(gate))
		u.until("the worker has finished", func() error { return u.checkNoLag("sms", 1) })
		require.Equal(u.t, "0/1\n1/1\n1/2\n2/1-later\n", testutil.ReadFile(u.t, gate+".runs"), p.Tail(20))
	}
}
