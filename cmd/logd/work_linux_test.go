package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

func TestAKilledWorker(t *testing.T) {
	c, user, _ := oneNode(t)
	user.ok("produce -topic t a b")
	user.run("ends the process groups of its commands", func(t *testing.T, s shell) {
		p := s.prepare("work -topic t -queue q -j 2 -- sh -c", `trap '' HUP TERM IO; (sleep 0.2; cat; sleep 30; echo survived) | cat`)
		require.NoError(t, p.start().waitOutput("ab|ba").Process.Kill())
		require.Len(t, p.waitExit(-1), 2) // waits until all processes have closed the output
	})
	user.run("spares what a finished command has left behind", func(t *testing.T, s shell) {
		p := s.prepare("work -topic t -queue left -- sh -c", `(until [ -e go ]; do sleep 0.05; done; echo left) 2>&- &`).start()
		s.waitOutput("queue describe -topic t left", "Lag: 0,")
		require.NoError(t, p.Process.Kill())
		require.NoError(t, os.WriteFile(filepath.Join(p.Dir, "go"), nil, 0o600))
		require.Equal(t, "left\nleft\n", p.waitExit(-1))
	})
	user.run("leaves the whole value to a child in another group", func(t *testing.T, s shell) {
		_, err := clustertest.Dial(t, c).Topic("large").Produce(t.Context(), &logv1.Record{Value: make([]byte, 300_000)})
		require.NoError(t, err)
		p := s.prepare("work -topic large -queue q -- sh -c", `setsid sh -c "echo runs; while kill -0 $PPID 2>/dev/null; do sleep 0.05; done; wc -c"; true`)
		require.NoError(t, p.start().waitOutput("runs").Process.Kill())
		require.Regexp(t, `^runs\s+300000\n$`, p.waitExit(-1))
	})
}
