package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/store/bucket"
	"github.com/logd-io/logd/internal/replica/store/bucket/s3"
	"github.com/logd-io/logd/internal/testutil"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/protocol"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

//docs:run docs/ops/backup.md restore
func TestTopicRestoreAsInTheManual(t *testing.T) {
	_, user, admin := oneNode(t)
	page := testutil.ReadFile(t, "../../docs/ops/backup.md")
	blocks := regexp.MustCompile("(?s)```sh restore\n(.*?)```\n(?:\n```text\n(.*?)```)?").FindAllStringSubmatch(page, -1)
	require.Len(t, blocks, 3)
	dir := t.TempDir()
	for _, b := range blocks {
		output := admin.runAsPrinted(fmt.Sprintf("set -e; cd %q; exec 2>>stderr\n%s", dir, b[1]), "")
		if shown := b[2]; shown != "" {
			require.Regexp(t, "^"+strings.ReplaceAll(regexp.QuoteMeta(shown), "…", ".*")+"$", output)
		}
	}
	require.Equal(t, "\n\nplaced\n", user.ok("consume -topic orders"))
}

func TestTopicRestoreIntoASingleServerFromAPipe(t *testing.T) {
	t.Parallel()
	data, dir := filepath.Join(t.TempDir(), "data"), t.TempDir()
	bare := shell{t, nil}
	user := clientOf(t, bare.serveFrom(data))
	user.ok("produce -topic orders first")
	backup := user.ok("backup -o -")
	user.ok("produce -topic orders second")
	restore := fmt.Sprintf("topic restore -data-dir %s -i - -work-dir %s -no-erasures -replace ", data, dir)

	require.Contains(t, user.pipe(2, backup, "topic restore -i - -no-erasures -work-dir "+dir+" orders").stderr, "-data-dir")
	require.Contains(t, bare.pipe(1, backup[:len(backup)-1], restore+"-yes orders").stderr, "nothing was changed: -: the backup or export is incomplete")
	require.Contains(t, bare.pipe(2, backup, restore+"orders").stdout, "Deleted, after a backup: the present orders, with 2 offsets")
	require.Equal(t, "first\nsecond\n", user.ok("consume -topic orders"))
	require.Contains(t, bare.pipe(0, backup, restore+"-yes orders").stdout, filepath.Join(dir, "replaced.logd"))
	user.ok("produce -topic orders third")
	require.Contains(t, bare.pipe(0, backup, restore+"-yes -format json orders").stdout, `"was_finished": true`)
	require.Contains(t, bare.ok("topic restore -abort -data-dir", data, "orders"), "No restore of topic orders is unfinished")
	require.Equal(t, "first\nthird\n", user.ok("consume -topic orders"))

	for line, want := range map[string]string{
		"-i b -work-dir w orders":                               "-no-erasures",
		"-i b -work-dir w -no-erasures -erasures e orders":      "-no-erasures",
		"-work-dir w -no-erasures orders":                       "give one source",
		"-i b -no-erasures orders":                              "-work-dir is required",
		"-i b -at 1h -work-dir w -no-erasures orders":           "-at needs -from",
		"-from s3://b/p -at 2200-01-01 -work-dir w orders":      "in the future",
		"-i b -work-dir w -no-erasures orders:1":                "contains ':'",
		"-i b -work-dir w -no-erasures -as orders.dead orders2": "holds dead letters",
	} {
		require.Contains(t, bare.exitsWith(2, "topic restore "+line).stderr, want)
	}
}

func TestTopicRestoreFromABucket(t *testing.T) {
	server, reader := bucketShell(t)
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Configure = func(n *config.Node) {
			n.Bucket = config.Bucket{
				URL: "s3://logd/p", Endpoint: server.Endpoint, CredentialsFile: server.CredentialsFile, RestorePointInterval: time.Second, DeleteDelay: time.Hour,
			}
		}
	})
	admin := adminShell(t, c, c.Nodes()[0])
	admin.environ = slices.Concat(admin.environ, reader.environ)
	points := func() (all []offline.Point) {
		if got := logdIn(t, admin.environ, "", "bucket", "points", "-format", "json"); got.code == 0 {
			require.NoError(t, json.Unmarshal([]byte(got.stdout), &all))
		}
		return all
	}
	// save returns the time of a point with all changes so far.
	save := func() (at string) {
		since := time.Now()
		testutil.Eventually(t, time.Minute, func() error {
			if all := points(); len(all) > 0 && all[len(all)-1].Time.After(since) {
				at = all[len(all)-1].Time.Format(offline.PointTimeLayout)
				return nil
			}
			admin.ok("produce -topic other x") // an idle cluster makes no point
			return os.ErrNotExist
		})
		return at
	}
	restore := func(code int, line string) result {
		t.Helper()
		return admin.exitsWith(code, "topic restore -from s3://logd/p -no-erasures -yes -work-dir "+t.TempDir()+" "+line)
	}
	admin.ok("topic create -partitions 2 -keys history orders")
	admin.ok("produce -topic orders:1 -record-key ann first")
	admin.ok("consume -topic orders -cursor reader")
	admin.ok("queue create -topic orders work")
	early := save()
	admin.ok("produce -topic orders:1 -record-key bob second")
	late := save()
	admin.ok("queue delete -yes -topic orders work")
	admin.ok("topic delete -yes orders")
	save()
	require.Regexp(t, regexp.QuoteMeta(early)+` .* complete\n`, admin.ok("bucket points -from s3://logd/p"))

	require.Contains(t, restore(1, "orders").stderr, `has no topic "orders". If it was deleted, give -at`)
	require.Contains(t, restore(1, "-at 1d orders").stderr, "its oldest is from")
	require.Contains(t, restore(0, "-at "+late+" orders").stdout, "Queues: work")
	require.Equal(t, "second\n", admin.ok("consume -topic orders -cursor reader"))
	require.Equal(t, "first", strings.TrimSpace(admin.ok("key get -topic orders:1 ann")))

	// A copy of the prefix stands for a bucket whose head has forgotten the early point.
	own, err := s3.Open(server.Options("p"))
	require.NoError(t, err)
	defer own.Close()
	copied, err := s3.Open(server.Options("copy"))
	require.NoError(t, err)
	defer copied.Close()
	var packs []string
	for o, err := range own.List(t.Context(), "p") { // packs and points
		require.NoError(t, err)
		data, _, err := own.Load(t.Context(), o.Name)
		require.NoError(t, err)
		require.NoError(t, copied.Replace(t.Context(), o.Name, data, ""))
		if strings.HasPrefix(o.Name, bucket.PacksDir) && strings.HasSuffix(o.Name, ".pack") {
			packs = append(packs, o.Name)
		}
	}
	require.Contains(t, restore(0, "-from s3://logd/copy -at "+early+" -as early orders").stdout, "as of "+early)
	require.Equal(t, "first\n", admin.ok("consume -topic early"))

	for _, name := range packs {
		require.NoError(t, copied.Delete(t.Context(), name))
	}
	require.Regexp(t, regexp.QuoteMeta(late)+` .* incomplete\n`, admin.ok("bucket points -from s3://logd/copy"))
	restore(1, "-from s3://logd/copy -at "+late+" -as lost orders")
	require.NotContains(t, admin.ok("topic list"), "lost")
}

// Once logd erase -wait has returned, no restore point has the record (U3).
func TestNoRestorePointOutlastsAnErasure(t *testing.T) {
	server, reader := bucketShell(t)
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Configure = func(n *config.Node) {
			n.Bucket = config.Bucket{
				URL: "s3://logd/p", Endpoint: server.Endpoint, CredentialsFile: server.CredentialsFile, RestorePointInterval: time.Second, DeleteDelay: 2 * time.Second,
			}
		}
	})
	admin := adminShell(t, c, c.Nodes()[0])
	admin.ok("produce -topic orders secret kept")
	shell{t, nil}.waitOutput("status -admin "+c.Nodes()[0].Agent().AdminAddr(), "Restore point .*up to date")
	admin.ok("erase -topic orders -offset 0 -wait")
	c.Nodes()[0].Stop() // so no point goes while the test reads it

	store, err := s3.Open(server.Options("p"))
	require.NoError(t, err)
	defer store.Close()
	points, err := offline.ListPoints(t.Context(), store)
	require.NoError(t, err)
	require.NotEmpty(t, points.All, reader.ok("bucket points"))
	for _, p := range points.All {
		var exported strings.Builder
		require.NoError(t, points.Export(&exported, p, "orders", filepath.Join(t.TempDir(), "missing")))
		require.Contains(t, exported.String(), "kept")
		require.NotContains(t, exported.String(), "secret")
	}
}

// olderCluster describes a cluster whose format is no longer served.
type olderCluster struct {
	nodev1.UnimplementedMirrorServer
}

func (olderCluster) DescribePages(stream nodev1.Mirror_DescribePagesServer) error {
	return stream.Send(&nodev1.Description{Format: protocol.Oldest - 1})
}

func TestTopicRestoreSaysThatAClusterIsTooOld(t *testing.T) {
	t.Parallel()
	address := serve(t, func(s *grpc.Server) { nodev1.RegisterMirrorServer(s, olderCluster{}) })
	got := shell{t, nil}.exitsWith(1, "topic restore -abort -cert unused -address http://"+address+" orders")
	require.Contains(t, got.stderr, protocol.TooOld("the cluster").Error())
}
