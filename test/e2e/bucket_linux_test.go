package e2e_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/replica/store/bucket/s3/s3test"
	"github.com/logd-io/logd/internal/testutil/suite"
	"github.com/logd-io/logd/test/harness"
)

// This is a short version of TestSystemBucketOutlivesItsCluster.
func TestBucketOutlivesItsCluster(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	server, err := s3test.Start()
	require.NoError(t, err)
	t.Cleanup(server.Close)
	google := s3test.Google() // no real one can be run, and other tests have Amazon's API
	server.SetFault(google)
	s := bucketScenario{
		Bucket:     harness.Bucket{Endpoint: server.Endpoint, Name: s3test.Bucket, AccessKey: s3test.AccessKey, SecretKey: s3test.SecretKey},
		localBytes: 2 << 20, rounds: 1,
		stopStore: func() { server.SetFault(s3test.Outage) }, startStore: func() { server.SetFault(google) },
	}
	w, want := s.fill(t)
	s.replaceNode(w, want)
	s.restore(w, want, firstPrefix, firstPrefix, "-take-over")
}

const firstPrefix = "clusters/first"

// bucketScenario takes a cluster with a bucket through the loss of its disks. It uses only commands, the API and metrics.
type bucketScenario struct {
	harness.Bucket
	localBytes            int64
	settings              string // further lines of the bucket block
	rounds                int    // each kills a leader, a follower and the store
	stopStore, startStore func()
}

// prepare makes a cluster that shares no file, certificate or address with any other.
func (s bucketScenario) prepare(t *testing.T, prefix string, nodes int) *world {
	block, err := s.Block(t.TempDir(), prefix, fmt.Sprintf(`local_size = %d
  cache_size             = "4MiB"
  restore_point_interval = "1s"
  delete_delay           = "2s"
  %s`, s.localBytes, s.settings))
	require.NoError(t, err)
	return prepare(t, nil, func(o *harness.Options) {
		o.Nodes = nodes
		o.NodeConfig = block + fmt.Sprintf("log { segment_size = %d }\n", s.localBytes/16)
	})
}

// fill starts a cluster, and writes ten times local_size under kills.
func (s bucketScenario) fill(t *testing.T) (*world, *contents) {
	w := s.prepare(t, firstPrefix, 3)
	t.Log(w.logd("bucket", "check", "-config", w.Nodes[0].Config))
	w.up()
	want, c := newContents(w), w.clientOf(w.proxy)
	faults := []struct{ begin, end func() }{
		{func() { w.kill(w.leader()) }, w.up},
		{s.stopStore, s.startStore},
		{func() { w.kill(w.follower()) }, w.up},
	}
	share := 10*s.localBytes/int64(s.rounds*len(faults)) + 1
	for range s.rounds {
		for _, fault := range faults {
			var writer errgroup.Group
			writer.Go(func() error { return want.write(w.ctx, c, share) })
			w.pause(rand.N(writeTime(share)))
			fault.begin()
			require.NoError(t, writer.Wait())
			fault.end()
		}
		s.awaitEviction(w)
		want.consume(w)
	}
	return w, want
}

func (s bucketScenario) timesLocalSize(bytes int64) float64 {
	return float64(bytes) / float64(s.localBytes)
}

// awaitEviction allows a quarter of local_size for indexes and key files. The rest of a disk may take 28 segments, since a log
// keeps up to 16 packed ones.
func (s bucketScenario) awaitEviction(w *world) {
	for _, n := range w.RunningNodes() {
		w.until(n.Name+" is near local_size", func() error {
			packs, all := s.timesLocalSize(dirSize(filepath.Join(n.DataDir, "raft", "packs"))), s.timesLocalSize(dirSize(n.DataDir))
			sizes := fmt.Sprintf("%s has %.2f times local_size in packs, and %.2f in all", n.Name, packs, all)
			if packs > 1.25 || all > 3 {
				return errors.New(sizes)
			}
			w.t.Log(sizes)
			return nil
		})
		for _, series := range []string{"logd_bucket_conflict", "logd_bucket_bad_objects", "logd_packs_lost_files", "logd_packs_mismatches_total"} {
			require.Zero(w.t, w.gauge(n.Admin, series), "%s of %s", series, n.Name)
		}
	}
}

func (s bucketScenario) replaceNode(w *world, want *contents) {
	n := w.follower()
	w.rejoinEmpty(n)
	copied := w.gauge(n.Admin, "logd_packs_fetched_bytes_total") + w.metric(n, `logd_bucket_transferred_bytes_total{direction="download"}`)
	w.t.Logf("the new node votes after copying %.2f times local_size", s.timesLocalSize(int64(copied)))
	require.Less(w.t, copied, float64(3*s.localBytes), "a merge may have it read further packs")
	want.requireRecords(w, n)
	s.awaitEviction(w)
}

// restore destroys a cluster once it has a current restore point. It returns a cluster of three nodes that was restored from
// one prefix, and writes to the other.
func (s bucketScenario) restore(old *world, want *contents, from, to string, flags ...string) *world {
	t := old.t
	want.consume(old)
	changedAt := time.Now()
	state := old.describeState()
	_, err := produce(old.ctx, old.naive(), "this asks for a later restore point, and may be lost")
	require.NoError(t, err)
	old.until("the restore point has the last change", func() error {
		if at := time.UnixMilli(int64(1e3 * old.metric(old.leader(), "logd_bucket_restore_point_timestamp_seconds"))); at.Before(changedAt) {
			return fmt.Errorf("it is from %v, and the change from %v", at, changedAt)
		}
		return nil
	})
	old.kill(old.Nodes...)
	old.wipe(old.Nodes...)
	require.NoError(t, old.proxy.Kill())

	w := s.prepare(t, to, 1)
	first := w.Nodes[0]
	t.Log(w.logd(slices.Concat([]string{"restore", "-no-gap", "-config", first.Config, "-name", first.Name, "-from", s.URL(from)}, flags, []string{first.DataDir})...))
	w.up()
	require.Equal(t, state, w.describeState())
	want.requireRecords(w, first)

	for range 2 {
		n, err := w.AddNode(0)
		require.NoError(t, err)
		w.boot(n)
	}
	require.NoError(t, want.write(w.ctx, w.clientOf(w.proxy), s.localBytes))
	want.requireKeys(w)
	w.until("all three nodes are voters", func() error { return w.checkVoters(3) })
	s.awaitEviction(w)
	w.kill(first)
	want.consume(w)
	for _, n := range w.RunningNodes() {
		want.requireRecords(w, n)
	}
	return w
}
