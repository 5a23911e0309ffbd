package e2e_test

import (
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

func TestSystemRecipeWorkers(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	for _, language := range []struct{ chapter, program, file string }{{"Python", "python3", "worker.py"}, {"Node", "node", "worker.mjs"}} {
		t.Run(language.chapter, func(t *testing.T) {
			t.Parallel()
			u := newRecipeUser(t, "command -v "+language.program)
			w := workerRecipe{u, u.follow("examples/workers/README.md", "examples/workers/"+language.file, "Add a job", language.chapter)}
			w.run("logd queue set -topic mail -lease 4s -backoff 100ms -max-attempts 2 send")
			w.checkFailures()
			w.checkLongJobsThroughARestart()
			w.checkShutdown()
			w.checkCancelAndRelease()
			w.checkRefusal()
			w.checkPartitionInLog()
		})
	}
}

type workerRecipe struct {
	*recipeUser
	worker *harness.Process
}

// awaitJobs waits until a jq expression over the unfinished and dead jobs has that result.
func (w workerRecipe) awaitJobs(expression, want string) {
	w.Helper()
	w.await("curl -s localhost:8410/v1/topics/mail/queues/send/jobs | jq -c '.jobs | "+expression+"'", want)
}

func (w workerRecipe) checkFailures() {
	w.run(`for value in '{"to":"zoë@example.net"}' '\377' ''; do
		printf "$value" | curl -sSf --data-binary @- localhost:8410/v1/topics/mail/records
	done`)
	w.awaitJobs("map([.state, .failures, .last_error])", `[["dead",2,"…is down…"],["dead",1,"…not JSON…"],["dead",1,"…not JSON…"]]`)
	require.Equal(w, 2, w.countInLog(w.worker, "sending to zoë@"))
	w.run("logd queue cancel -topic mail -yes send 1 2 3")
}

// Three jobs outlast a crash of the server and their lease. The fourth loop would get any whose lease expired.
func (w workerRecipe) checkLongJobsThroughARestart() {
	w.run("logd produce -topic mail" + strings.Repeat(` '{"to":"slow@example.com","seconds":8}'`, 3))
	w.awaitLog(w.worker, "sending to slow@", 3)
	require.Zero(w, w.countInLog(w.worker, "sent to slow@"), "the jobs run at the same time")
	w.crash(w.server)
	w.awaitLog(w.server, "logd serve running!", 2)
	w.awaitLog(w.worker, "sent to slow@", 3)
	w.awaitJobs("length", "0")
	require.Equal(w, 3, w.countInLog(w.worker, "sending to slow@"))
}

func (w workerRecipe) checkShutdown() {
	w.run(`logd produce -topic mail '{"to":"last@example.com","seconds":2}'`)
	w.awaitLog(w.worker, "sending to last@", 1)
	require.NoError(w, w.worker.Signal(syscall.SIGTERM))
	w.awaitLog(w.worker, "stopping", 1)
	w.run("logd produce -topic mail" + strings.Repeat(` '{"to":"endless@example.com","seconds":3600}'`, 2))
	code, err := w.worker.Wait(w.ctx)
	require.NoError(w, err)
	require.Zero(w, code)
	require.Equal(w, 1, w.countInLog(w.worker, "sent to last@"))
	require.Zero(w, w.countInLog(w.worker, "endless@"))
	w.awaitJobs("map([.offset, .state, .failures])", `[[8,"ready",0],[9,"ready",0]]`)
}

// The two endless jobs that checkShutdown has left are interrupted: one by a cancel, one at the end of the grace period.
func (w workerRecipe) checkCancelAndRelease() {
	worker := w.start("env GRACE_SECONDS=0 " + w.worker.Name)
	w.awaitLog(worker, "sending to endless@", 2)
	w.run("logd queue cancel -topic mail -yes send 8")
	w.awaitLog(worker, "job 8 was interrupted", 1)
	require.NoError(w, worker.Stop(w.ctx))
	w.awaitJobs("map([.offset, .state, .failures])", `[[9,"ready",0]]`)
}

func (w workerRecipe) checkRefusal() {
	worker := w.start(w.worker.Name + "%20now") // no queue can have this name
	code, err := worker.Wait(w.ctx)
	require.NoError(w, err)
	require.Equal(w, 1, code)
	require.Positive(w, w.countInLog(worker, "INVALID"))
}

func (w workerRecipe) checkPartitionInLog() {
	w.run("logd queue cancel -topic mail -yes send 9")
	w.run("logd topic set -partitions 2 mail")
	w.run("logd produce -topic mail:0 broken")
	w.run("logd produce -topic mail:1 broken")
	worker := w.start(w.worker.Name)
	w.awaitLog(worker, "job 10 of partition 0 has failed", 1)
	w.awaitLog(worker, "job 0 of partition 1 has failed", 1)
}
