package e2e_test

import (
	"cmp"
	"compress/gzip"
	"context"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/history"
	"github.com/logd-io/logd/test/history/linear"
)

// appPrincipal is the principal of proxies that must recognise each other's request ids.
const appPrincipal = "app"

// withAppPrincipal makes app the principal of every proxy.
func withAppPrincipal(o *harness.Options) { o.ProxyConfig += "principal = \"" + appPrincipal + "\"\n" }

// recordedConn returns a recorded connection to p without its own session. All such clients of a plaintext proxy
// share one session.
func (w *world) recordedConn(r *history.Recorder, name string, p *harness.Proxy, principal string) *history.Conn {
	return r.Conn(w.naiveTo(p), history.Caller{Name: name, Session: p.Name, Principal: principal})
}

// naiveTo returns a connection that knows only the address of p.
func (w *world) naiveTo(p *harness.Proxy, opts ...grpc.DialOption) *grpc.ClientConn {
	return w.closeOnCleanup(harness.Naive(p.Addr, opts...))
}

// verifyHistory reads [from, next) of every node's log. It requires that r's history agrees with the logs and with
// itself, and that Porcupine accepts it too. It saves a failing history to a file. If LOGD_HISTORY names a folder, it
// saves a passing history too.
func (w *world) verifyHistory(r *history.Recorder, from, next uint64) (*history.History, *history.Report) {
	w.t.Helper()
	w.addLogs(r, "", from, next)
	h := r.History()
	report := history.Check(h)
	w.t.Log(report)
	seed := rand.Uint64()
	samples, err := linear.Sample(h, rand.New(rand.NewPCG(seed, 0)), 20, 40, time.Second)
	w.t.Logf("Porcupine: %d samples, %d operations, %d timed out", samples.Windows, samples.Ops, samples.Unknown)
	err = errors.Join(report.Err(), err)
	if err != nil || os.Getenv("LOGD_HISTORY") != "" {
		w.t.Logf("history saved in %s", w.saveHistory(h, historyFolder()))
	}
	require.NoError(w.t, err, "seed of the samples %d", seed)
	return h, report
}

// addLogs reads the records [from, next) of a topic from each node, and adds them to r.
func (w *world) addLogs(r *history.Recorder, topic string, from, next uint64) {
	w.t.Helper()
	for _, n := range w.Nodes {
		require.NoError(w.t, addLog(w.ctx, r, w.dial("client", n), history.Log{Node: n.Name, Topic: topic, Base: from}, next), n.Name)
	}
}

// addLog reads the records [l.Base, next) into l. If the read succeeds, it adds l to r.
func addLog(ctx context.Context, r *history.Recorder, conn grpc.ClientConnInterface, l history.Log, next uint64) error {
	var gap error
	err := harness.Tail(ctx, harness.InTopic(conn, l.Topic), l.Base, func(rec *logv1.Record) bool {
		gap = l.Add(rec)
		return gap == nil && l.Next() < next
	})
	if err = errors.Join(err, gap); err == nil {
		r.AddLog(l)
	}
	return err
}

// historyFolder returns the folder for saved histories.
func historyFolder() string { return cmp.Or(os.Getenv("LOGD_HISTORY"), os.TempDir()) }

// saveHistory writes h to a file for checkhistory.
func (w *world) saveHistory(h *history.History, folder string) string {
	w.t.Helper()
	name := strings.ReplaceAll(w.t.Name(), "/", "-") + time.Now().Format("-20060102-150405") + ".jsonl.gz"
	f, err := os.Create(filepath.Join(folder, name))
	require.NoError(w.t, err)
	z := gzip.NewWriter(f)
	require.NoError(w.t, errors.Join(h.Write(z), z.Close(), f.Close()))
	return f.Name()
}
