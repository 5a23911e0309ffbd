package e2e_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

// startTwoClusters starts a source and a target, each with its own certificate authority. It also returns a client of
// the source.
func startTwoClusters(t *testing.T, nodes int, limit time.Duration) (a, b *world, source *client.Client) {
	t.Helper()
	tweak := func(o *harness.Options) { o.Nodes = nodes }
	a, b = prepareFor(t, nil, limit, tweak), prepareFor(t, nil, limit, tweak)
	require.NoError(t, cmp.Or(a.Start(), b.Start(), a.Ready(a.ctx), b.Ready(b.ctx)))
	source, err := client.Dial(a.proxy.Addr, nil)
	require.NoError(t, err)
	t.Cleanup(func() { _ = source.Close() })
	return a, b, source
}

// Producers write atomic batches while the mirror and the leaders are killed, and continue through the
// promotion. LOGD_TEST_MIRROR_KILLS=1000 is the full test.
func TestSystemMirrorSurvivesKills(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	kills, err := strconv.Atoi(cmp.Or(os.Getenv("LOGD_TEST_MIRROR_KILLS"), "36"))
	require.NoError(t, err)
	a, b, source := startTwoClusters(t, 3, 4*time.Minute+time.Duration(kills)*2*time.Second)
	a.createTopics("first")
	ctx, cancel := context.WithCancel(a.ctx)
	var producers errgroup.Group
	t.Cleanup(func() { cancel(); _ = producers.Wait() })
	acknowledged := [2]map[uint64]string{{}, {}} // by producer and offset in "default"
	for p := range acknowledged {
		producers.Go(func() error {
			for i := 0; ctx.Err() == nil; i++ {
				id := fmt.Sprint(p, "-", i)
				r := &logv1.Record{Key: []byte(id), Value: make([]byte, rand.N(500)), Headers: []*logv1.Header{{Key: "id", Value: []byte(id)}}}
				at, err := source.ProduceBatch(ctx, id, source.Topic("default").Part(r), source.Topic(fmt.Sprint("t", i/300)).Part(r, r))
				if err == nil {
					acknowledged[p][at[0]] = id
				} else if apierr.ReasonOf(err) == apierr.ReasonInvalid {
					return err
				}
				time.Sleep(rand.N(10 * time.Millisecond)) // leaves CPU for the mirror
			}
			return nil
		})
	}
	mirror := harness.NewMirror(a.Cluster, b.Cluster, "*")
	t.Cleanup(func() { _ = mirror.Kill(); requireNoRace(t, mirror) })
	awaitProgress := func() {
		end := b.nextOffset("admin")
		b.until("the mirror copies", func() error {
			if b.nextOffset("admin") > end {
				return nil
			}
			return fmt.Errorf("the mirror's log ends with\n%s", mirror.Tail(5))
		})
	}
	period := max(18, kills/20) // a leader is killed once per this many kills of the mirror
	for i := range kills {
		require.NoError(t, mirror.Start())
		if i%3 == 0 { // in the other rounds, the kill may come while the mirror is starting
			awaitProgress()
		}
		if i%period == 9 {
			leader := []*world{a, b}[i/period%2].leader()
			require.NoError(t, cmp.Or(leader.Kill(), leader.Start()))
			awaitProgress()
		}
		time.Sleep(rand.N(100 * time.Millisecond)) // kill the mirror at a random moment
		require.True(t, mirror.IsRunning(), mirror.Tail(10))
		require.NoError(t, mirror.Kill())
	}
	require.NoError(t, mirror.Start())
	promote := append([]string{"mirror", "promote", "-timeout", waitTimeout.String()}, harness.MirrorFlags(a.Cluster, b.Cluster)...)
	out, err := exec.CommandContext(ctx, mirror.Path, promote...).CombinedOutput()
	require.NoError(t, err, string(out))
	require.ErrorContains(t, producers.Wait(), "is sealed")
	code, err := mirror.Wait(ctx)
	require.NoError(t, err)
	require.Equal(t, 1, code)

	topics, err := source.Topics(ctx, "")
	require.NoError(t, err)
	total := 0
	for _, topic := range topics {
		got := requireCopy(t, a, b, topic)
		total += len(got)
		if topic.GetName() != "default" {
			continue
		}
		for _, ids := range acknowledged {
			require.NotEmpty(t, ids)
			for offset, id := range ids {
				require.Equal(t, id, string(got[offset].GetKey()))
			}
		}
	}
	t.Logf("%d records of %d topics are equal after %d kills of the mirror and %d of leaders", total, len(topics), kills, (kills+period-10)/period)
}

// requireCopy requires that every node of the target cluster has the same records of a topic as the source cluster, and
// returns the records.
func requireCopy(t *testing.T, a, b *world, topic *logv1.Topic) []*logv1.Record {
	t.Helper()
	require.Equal(t, topic.GetNext(), b.topicNextOffset("admin", topic.GetName()))
	read := func(w *world, n *harness.Node) (all []*logv1.Record) {
		w.until("the records of "+topic.GetName(), func() (err error) {
			all, err = w.ReadTopic(w.ctx, n, topic.GetName(), topic.GetNext())
			return err
		})
		return all
	}
	want := read(a, a.Nodes[0])
	for _, n := range b.Nodes {
		got := read(b, n)
		require.Len(t, got, len(want))
		for i := range want {
			require.True(t, proto.Equal(want[i], got[i]), "%s, offset %d", topic.GetName(), i)
		}
	}
	return want
}

// mirrorRunbook runs the commands of docs/ops/mirror.md against a source cluster (a) and a target cluster (b).
type mirrorRunbook struct {
	t      *testing.T
	a, b   *world
	source *client.Client
	dir    string
	mirror *harness.Process // the mirror that was started last
}

//docs:run docs/ops/mirror.md mirror, mirror until
func TestSystemMirrorRunbook(t *testing.T) {
	suite.Join(t, "system")
	t.Parallel()
	d := &mirrorRunbook{t: t, dir: t.TempDir()}
	d.a, d.b, d.source = startTwoClusters(t, 1, 4*time.Minute)
	d.produce("orders.eu")
	d.produce("orders.old")
	blocks, output := docBlocks(t, "docs/ops/mirror.md"), ""
	for i, block := range blocks {
		switch block.info {
		case "hcl":
			d.configure(strings.Join(block.body, "\n") + "\n")
		case "test":
			d.applyDirective(block.body[0])
		case "text":
			require.NoError(t, matchOutput(block.body, output), "line %d", block.line)
		case "sh mirror until":
			d.b.until(block.body[0], func() error {
				output = d.run(d.b, block.body[0])
				return matchOutput(blocks[i+1].body, output)
			})
		default:
			for _, line := range block.commands() {
				output = d.run(d.b, line)
			}
		}
	}
	d.produce("orders.eu")

	// The offline tools accept mirrored batches, and a topic in which the mirror has skipped offsets.
	node := d.b.Nodes[0]
	d.run(d.b, "logd backup -o all.logd")
	require.NoError(t, node.Stop(d.b.ctx))
	d.run(d.b, "logd inspect verify "+node.DataDir)
	d.run(d.b, "logd inspect dump "+node.DataDir)
	d.run(d.b, "logd inspect export -o export.logd "+node.DataDir)
	d.run(d.b, "logd inspect import -i export.logd -name node1 restored")
}

func (d *mirrorRunbook) produce(topic string) {
	for i := range 3 {
		_, err := d.source.Topic(topic).ProduceOnce(d.a.ctx, fmt.Sprint(rand.Uint64()), &logv1.Record{Value: fmt.Append(nil, i)})
		require.NoError(d.t, err)
	}
}

func (d *mirrorRunbook) configure(text string) {
	pairs := []string{"127.0.0.1:8422", d.b.Host(201) + ":0"}
	for name, w := range map[string]*world{"a": d.a, "b": d.b} {
		files := w.Cert("admin")
		pairs = append(pairs, name+"1.example.net:8400", w.Nodes[0].RPC, name+"2.example.net:8400", w.Nodes[0].RPC,
			name+"/ca.pem", files.CA, name+"/admin.pem", files.Cert, name+"/admin-key.pem", files.Key)
	}
	text = strings.NewReplacer(pairs...).Replace(text)
	require.NotContains(d.t, text, "example.net")
	back := strings.NewReplacer("from {", "to {", "to {", "from {").Replace(text)
	require.NoError(d.t, os.WriteFile(filepath.Join(d.dir, "mirror.hcl"), []byte(text), 0o600))
	require.NoError(d.t, os.WriteFile(filepath.Join(d.dir, "back.hcl"), []byte(back), 0o600))
}

// run returns the output of a command line, with the environment of an administrator of w.
func (d *mirrorRunbook) run(w *world, line string) string {
	d.t.Helper()
	args := strings.Fields(strings.Replace(line, "-config ", "-config "+d.dir+"/", 1))[1:]
	if args[len(args)-1] == "&" {
		p := &harness.Process{Name: "mirror", Path: filepath.Join(bin, "logd"), Args: args[:len(args)-1], Log: filepath.Join(d.t.TempDir(), "log")}
		require.NoError(d.t, p.Start())
		d.t.Cleanup(func() { _ = p.Kill() })
		w.logs(p, "the mirror is following")
		d.mirror = p
		return ""
	}
	cmd, files := exec.CommandContext(w.ctx, filepath.Join(bin, "logd"), args...), w.Cert("admin")
	cmd.Dir, cmd.Env = d.dir, []string{"LOGD_ADDR=" + w.Nodes[0].RPC, "LOGD_CACERT=" + files.CA, "LOGD_CERT=" + files.Cert, "LOGD_KEY=" + files.Key}
	out, err := cmd.CombinedOutput()
	require.NoError(d.t, err, "%s\n%s", line, out)
	d.t.Logf("%s\n%s", line, out)
	return string(out)
}

func (d *mirrorRunbook) applyDirective(what string) {
	switch what {
	case "gap":
		require.NoError(d.t, d.mirror.Stop(d.a.ctx))
		d.produce("orders.eu")
		d.run(d.a, "logd topic set -retain-age 1s orders.eu")
		d.a.until("the records are dropped", func() error {
			if o, err := d.source.Topic("orders.eu").Offsets(d.a.ctx); err != nil || o.Lowest < o.Next {
				return cmp.Or(err, fmt.Errorf("%+v", o))
			}
			return nil
		})
		d.run(d.a, "logd topic set -retain-age 0 orders.eu")
		d.produce("orders.eu")
		require.NoError(d.t, d.mirror.Start())
		d.b.logs(d.mirror, "dropped the offsets 3 to 5")
		out, err := exec.CommandContext(d.b.ctx, filepath.Join(bin, "logd"), "mirror", "skip", "-config", d.dir+"/mirror.hcl", "orders.eu").CombinedOutput()
		require.Error(d.t, err)
		require.Contains(d.t, string(out), "confirm with -yes")
	case "lose":
		require.NoError(d.t, d.a.Nodes[0].Kill())
	case "return":
		require.NoError(d.t, cmp.Or(d.a.Start(), d.a.Ready(d.a.ctx)))
	default:
		d.t.Fatalf("the test has no step %q", what)
	}
}
