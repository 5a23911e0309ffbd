package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/cmd/internal/worker"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/test/promises"
)

func TestWork(t *testing.T) {
	c, user, _ := oneNode(t)
	user.run("the worker waits for its topic, and passes any bytes", func(t *testing.T, s shell) {
		p := s.prepare("work -topic bytes -queue q -- sh -c", `cat; echo "|$LOGD_RECORD_OFFSET|${LOGD_RECORD_KEY-unset}|$LOGD_RECORD_KEY_BASE64|$LOGD_RECORD_HEADERS|$LOGD_RECORD_OMITTED"`)
		p.Env = append(p.Env, "LOGD_RECORD_KEY=inherited")
		p.start().waitOutput("waiting: .*not found")
		log, big := clustertest.Dial(t, c), []byte(strings.Repeat("k", 200<<10))
		_, err := log.ProduceBatch(t.Context(), "", log.Topic("bytes").Part(
			&logv1.Record{Value: []byte("\x00\xff\n"), Key: []byte("$x"), Headers: []*logv1.Header{{Key: "a=b", Value: []byte{255}}}},
			&logv1.Record{Key: []byte{0}},
			&logv1.Record{Key: big, Headers: []*logv1.Header{{Key: "h", Value: big}}},
		))
		require.NoError(t, err)
		require.Equal(t, "\x00\xff\n"+`|0|$x|JHg=|[{"key":"a=b","value":{"base64":"/w=="}}]|`+"\n|1|unset|AA==|[]|KEY\n|2|unset|||KEY KEY_BASE64 HEADERS\n",
			p.waitOutput(`\|2\|`).interrupt().waitExit(0))
	})
	user.run("failures become dead letters, which redrive sends back once", func(t *testing.T, s shell) {
		s.ok("produce -topic f a b")
		s.ok("queue create -topic f -max-attempts 1 slow")
		s.ok("queue create -topic f -max-attempts 2 q")
		slow := s.prepare("work -topic f -queue slow -max-time 50ms sleep 600").start()
		p := s.prepare("work -topic f -queue q -backoff 0 -- sh -c", `seq 2000 >&2; printf '\377 attempt %s\n' $LOGD_RECORD_ATTEMPT >&2; exit 7`).start()
		s.waitOutput("topic describe f.dead", `\[0, 4\)`)
		p.interrupt().waitExit(0)
		letters := s.ok("consume -topic f.dead -format json")
		require.Regexp(t, `"exit status 7: [^"]*2000\\n\? attempt 2"`, letters)
		require.Contains(t, s.ok("queue jobs -topic f q"), "exit status 7: ? attempt 2")
		require.Contains(t, letters, "killed after 50ms")
		for _, step := range [][2]string{{"1", ": 1\n"}, {"0", ": 1\n"}, {"0", ": 0\n"}} {
			require.Contains(t, s.ok("queue redrive -topic f q -n", step[0]), step[1])
		}
		require.Equal(t, "a\nb\n", s.ok("consume -topic f"))
		require.Equal(t, "ab", s.prepare("work -topic f -queue q cat").start().waitOutput("ab").interrupt().waitExit(0))
		s.waitOutput("queue describe -topic f slow", `(?s)Lag: 0, from offset 2.*Waiting Workers: 1.*Dead Letters: 2 `)
		slow.interrupt().waitExit(0)
		s.ok("queue delete -topic f q")
		s.exitsWith(1, "queue redrive -topic f q")
	})
	user.ok("produce -topic t a b c")
	user.run("the first signal finishes the running commands", func(t *testing.T, s shell) {
		p := s.prepare("work -topic t -queue first -j 2 -- sh -c", `cat; until [ -e go ]; do sleep 0.05; done`).start()
		p.waitOutput("ab|ba").interrupt().waitOutput("finishing")
		require.NoError(t, os.WriteFile(filepath.Join(p.Dir, "go"), nil, 0o600))
		require.Len(t, p.waitExit(0), 2)
		s.waitOutput("queue describe -topic t first", "Lag: 1, from offset 2")
	})
	user.run("the second signal kills the commands and their children", func(_ *testing.T, s shell) {
		p := s.prepare("work -topic t -queue second -- sh -c", `sleep 600 & echo runs; wait`).start()
		p.waitOutput("runs").interrupt().waitOutput("finishing").interrupt().waitExit(1) // waits until sleep has closed the output
		s.waitOutput("queue job -topic t second 0", `State: ready\s+Failed Attempts: 0`)
	})
	user.run("a signal to the worker and its command costs no attempt", func(t *testing.T, s shell) {
		s.ok("queue create -topic t -from -1 -max-attempts 1 stopped")
		for _, script := range []string{`kill $PPID $$`, `(sleep 0.2; kill $PPID) 2>&- & kill $$`} {
			s.prepare("work -topic t -queue stopped -- sh -c", script).start().waitExit(0)
			require.Regexp(t, `State: ready\s+Failed Attempts: 0`, s.ok("queue job -topic t stopped 2"))
		}
	})
	user.run("an exit code gives up, and the queue's backoff applies without -backoff", func(t *testing.T, s shell) {
		for queue, want := range map[string]time.Duration{"own -backoff 1h": time.Hour, "policy": 48 * time.Hour} {
			name := strings.Fields(queue)[0]
			s.ok("queue create -topic t -from 1 -backoff 2d", name)
			p := s.prepare("work -topic t -give-up-code 1 -give-up-code 9 -queue "+queue+" -- sh -c", `exit $LOGD_RECORD_OFFSET`).start()
			s.waitOutput("queue jobs -topic t "+name, `\n1 +dead +1 .*exit status 1\n2 +delayed +1 `)
			p.interrupt().waitExit(0)
			due, err := time.Parse(time.RFC3339, s.jobs("-topic t " + name)[1].Time)
			require.NoError(t, err)
			require.WithinDuration(t, time.Now().Add(want), due, want/2)
		}
	})
	user.run("a broken worker says that it backs off", func(_ *testing.T, s shell) {
		s.ok("produce -topic many" + strings.Repeat(" 1", 10) + " 0")
		p := s.prepare("work -topic many -queue q -backoff 1h -- sh -c", `exit $(cat)`).start()
		p.waitOutput(`offset 9, .*\n.*backs off.*\n.*full rate`).interrupt().waitExit(0)
	})
	user.run("a command that cannot start costs no attempt", func(t *testing.T, s shell) {
		s.ok("queue create -topic t -max-attempts 1 broken")
		p := s.prepare("work -topic t -queue broken ./job")
		job := filepath.Join(p.Dir, "job")
		require.NoError(t, os.WriteFile(job, []byte("\x7fELF\x00"), 0o700))
		p.start().waitOutput("waiting: cannot start")
		require.NoError(t, os.WriteFile(job+".new", []byte("#!/bin/sh\ncat\n"), 0o700))
		require.NoError(t, os.Rename(job+".new", job)) // a file cannot be written in place while it is being executed
		p.waitOutput("^abc").interrupt().waitExit(0)
	})
	user.run("a closed output ends the work", func(t *testing.T, s shell) {
		p := s.prepare("work -topic t -queue closed cat")
		p.Stdout = closedPipe(t)
		p.start().waitOutput("output is closed").waitExit(1)
		require.Equal(t, 1, strings.Count(p.stderr.String(), "attempt"))
	})
}

func TestWorkChecksItsCommandBeforeItReceives(t *testing.T) {
	s, job := shell{t, []string{"LOGD_ADDR=" + serveLister(t)}}, filepath.Join(t.TempDir(), "job")
	require.Contains(t, s.exitsWith(1, "work -topic t -queue q", job).stderr, "no such file")
	for script, want := range map[string]string{
		"": "first line", "cat\n": "first line", "#!/bin/sh\r\ncat\r\n": "CRLF", "\uFEFF#!/bin/sh\n": "BOM", "\xff\xfe#\x00!\x00": "BOM",
		"#!/no/such\n": "interpreter", "#!/usr/bin/env no-such\n": "interpreter",
	} {
		require.NoError(t, os.WriteFile(job, []byte(script), 0o700))
		require.Contains(t, s.exitsWith(1, "work -topic t -queue q", job).stderr, want)
	}
}

// The commands that logd work runs rely on these variables and the form of their values: see docs/promises.md.
func TestReleasedWorkEnvironment(t *testing.T) {
	r := &logv1.Record{Offset: 7, Timestamp: 1, Key: []byte("k"), Headers: []*logv1.Header{{Key: "h", Value: []byte("v")}}}
	d := &logv1.Delivery{Record: r, Attempt: 2, Receipt: "receipt"}
	promises.RequireKept(t, "work-environment", worker.RecordEnviron(nil, record.Consumer{Topic: "orders", Name: "mail"}, d))
}
