package e2e_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/promises"
)

// logd serve still has the gRPC methods and admin routes of the last release. The commands for keys, jobs, partitions, groups,
// audits, erasing and the bucket still have their JSON keys and exit codes.
func TestReleasedServe(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	server, _ := startSampleStore(t)
	s := startServe(t, bucketEnv(server))
	paths := candidatePaths(t, promises.Released(t, "routes-serve"))
	promises.RequireKept(t, "routes-serve", servedRoutes(t, s.w.ctx, "logd serve", s.admin, paths))
	promises.RequireKept(t, "grpc-serve", grpcMethods(t, s.w.ctx, "logd serve", testutil.Dial(t, s.address, nil)))

	s.useKeys()
	s.useJobs()
	s.usePartitions()
	s.useAuditTrail()
	s.call("topic list")
	s.call("topic trim", "-before=1", "-yes", "mail")
	s.call("erase", "-topic=mail", "-offset=1", "-dry-run")
	s.call("erase", "-topic=accounts", "-record-key=bob", "-yes")
	s.call("topic compact", "accounts")
	s.call("erase", "-wait") // it also waits for a restore point
	s.run("status", "-admin", s.admin)
	s.run("operator upgrade", "-data-dir", s.dataDir, "-yes")
	status, err := harness.Get(s.w.ctx, "http://"+s.admin+"/api/status")
	require.NoError(t, err)
	s.lines = append(s.lines, jsonKeys(t, "logd serve GET /api/status", []byte(status))...)
	backup := filepath.Join(t.TempDir(), "backup")
	s.w.logd("backup", "-address", s.address, "-o", backup)
	require.NoError(t, s.process.Stop(s.w.ctx))

	b := server.Options(samplePrefix)
	s.run("inspect list", s.dataDir)
	s.run("inspect verify", s.dataDir)
	s.run("inspect verify", backup)
	s.run("bucket check", "-bucket-url", b.URL, "-bucket-endpoint", b.Endpoint, "-bucket-credentials-file", b.CredentialsFile)
	s.run("restore", "-from", b.URL, "-from-endpoint", b.Endpoint, "-from-credentials-file", b.CredentialsFile, t.TempDir())
	promises.RequireKept(t, "json-serve", slices.DeleteFunc(s.lines, transientKey.MatchString))
}

// transientKey matches the JSON keys that depend on the moment at which the server stops.
var transientKey = regexp.MustCompile(`^logd inspect list: \.(scrub|segments|offset_files|durable_end|packs\.unused_files)\b`)

// serveTranscript is a running logd serve, and the JSON keys of the commands so far.
type serveTranscript struct {
	w                       *world // its cluster never starts
	process                 *harness.Process
	address, admin, dataDir string
	lines                   []string
}

func startServe(t *testing.T, env []string) *serveTranscript {
	w := prepare(t, nil, func(o *harness.Options) { o.Nodes = 1 })
	s := &serveTranscript{w: w, address: w.proxy.Addr, dataDir: t.TempDir()}
	s.process = &harness.Process{
		Name: "serve", Path: filepath.Join(bin, "logd"), Log: filepath.Join(t.TempDir(), "out"),
		Args: []string{"serve", "-data-dir", s.dataDir, "-listen", s.address, "-ports-admin", "0", "-kafka", w.kafkaAddress(w.proxy)},
		Env:  append([]string{"LOGD_LOG_SEGMENT_SIZE=256KiB"}, env...),
	}
	require.NoError(t, s.process.Start())
	t.Cleanup(func() {
		_ = s.process.Kill() // the test may have stopped it
		if t.Failed() {
			t.Logf("the end of the server's log:\n%s", s.process.Tail(40))
		}
		requireNoRace(t, s.process)
	})
	banner := regexp.MustCompile(`Admin: http://(\S+)\s`)
	w.logs(s.process, banner.String())
	s.admin = banner.FindStringSubmatch(testutil.ReadFile(t, s.process.Log))[1]
	return s
}

// run runs a command, and notes its JSON keys.
func (s *serveTranscript) run(command string, args ...string) {
	s.w.t.Helper()
	s.lines = append(s.lines, jsonKeys(s.w.t, "logd "+command, s.w.logdJSON(command, args...))...)
}

// call is run for a command that connects to the client port.
func (s *serveTranscript) call(command string, args ...string) {
	s.w.t.Helper()
	s.run(command, slices.Concat([]string{"-address", s.address}, args)...)
}

func (s *serveTranscript) useKeys() {
	s.call("topic create", "-keys=history", "-tombstone-age=7d", "accounts")
	s.call("key put", "-topic=accounts", "-if-absent", "-header=by=shop", "ann", "100", "\xff")
	s.call("key put", "-topic=accounts", "bob", "80")
	s.call("key get", "-topic=accounts", "ann")
	s.call("key get", "-topic=accounts", "bob")
	s.call("key get", "-topic=accounts", "-values=json", "bob")
	s.call("key history", "-topic=accounts", "ann")
	s.call("key delete", "-topic=accounts", "ann")
	s.call("key history", "-topic=accounts", "-with-deleted", "ann")
	s.call("consume", "-topic=accounts", "-from=2")
	s.call("topic set", "-keys=newest", "-yes", "accounts")
	s.call("topic describe", "accounts")

	var codes []string
	for what, command := range map[string]string{
		"the key does not exist":      "key get ann",
		"the condition does not hold": "key put -if-absent bob 1",
	} {
		args := append(strings.Fields(command), "-topic=accounts", "-address", s.address)
		out, err := exec.CommandContext(s.w.ctx, s.process.Path, args...).CombinedOutput()
		exit, hasFailed := errors.AsType[*exec.ExitError](err)
		require.True(s.w.t, hasFailed, "%s: %v: %s", command, err, out)
		codes = append(codes, fmt.Sprintf("%d: %s", exit.ExitCode(), what))
	}
	promises.RequireKept(s.w.t, "exit-codes-keys", codes)
}

func (s *serveTranscript) useJobs() {
	s.call("topic create", "-keep-unfinished", "-retain-size=1GiB", "mail")
	s.call("queue create", "-topic=mail", "-lease=1h", "-backoff=10s", "-max-backoff=1h", "-dead-age=7d", "send")
	s.call("produce", "-topic=mail", "-delay=1h", "later")
	s.call("produce", "-topic=mail", "-record-key=k", "now")
	q := s.w.clientOf(s.w.proxy).Topic("mail").Queue("send") // the server has the proxy's address
	got, err := q.Receive(s.w.ctx, client.ReceiveOptions{Wait: waitTimeout})
	require.NoError(s.w.t, err)
	require.Len(s.w.t, got, 1)
	_, err = q.GiveUp(s.w.ctx, "too hard", got[0].GetReceipt())
	require.NoError(s.w.t, err)
	s.call("queue create", "-topic=mail", "-rate-limit=9", "-cron=0 3 29 2 *", "-cron-zone=Europe/Berlin", "yearly")
	s.call("queue describe", "-topic=mail", "yearly")
	s.call("queue describe", "-topic=mail", "send")
	s.call("queue jobs", "-topic=mail", "send")
	s.call("queue job", "-topic=mail", "send", "1")
	s.call("queue move", "-topic=mail", "-delay=2h", "send", "0")
	s.call("queue run", "-topic=mail", "send", "0")
	s.call("queue cancel", "-topic=mail", "send", "0")
	s.call("queue purge", "-topic=mail", "-yes", "send")
	s.call("queue rewind", "-topic=mail", "-to=earliest", "-yes", "send")
}

func (s *serveTranscript) usePartitions() {
	s.call("topic create", "-partitions=2", "-keys=history", "wide")
	s.call("topic create", "-keys=newest", "-compaction-lag=1h", "lagged")
	s.call("queue create", "-topic=wide", "render")
	s.call("produce", "-topic=wide", "-record-key=ann", "-priority=1", "urgent")
	s.call("key put", "-topic=wide", "bob", "80")
	s.call("key get", "-topic=wide", "bob")
	s.call("key list", "-topic=wide")
	s.call("queue jobs", "-topic=wide", "render")
	s.call("queue describe", "-topic=wide", "render")
	s.call("consume", "-topic=wide", "-cursor=billing")
	s.call("cursor describe", "-topic=wide", "billing")
	s.call("topic describe", "wide")
	s.w.newKafkaCaller().writeTopic("events")
	s.call("group list")
	s.call("group describe", "consumer.events")
}

func (s *serveTranscript) useAuditTrail() {
	s.call("topic create", "-append-only", "trail")
	s.call("produce", "-topic=trail", "one")
	digests := s.w.t.TempDir()
	out := s.w.logdJSON("audit digest", "-address", s.address, "-topic=trail", digests)
	s.lines = append(s.lines, jsonKeys(s.w.t, "logd audit digest", out)...)
	var digested struct{ Head string }
	require.NoError(s.w.t, json.Unmarshal(out, &digested))
	s.call("audit verify", "-topic=trail", "-head="+digested.Head, digests)
}
