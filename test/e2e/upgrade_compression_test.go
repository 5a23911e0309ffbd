package e2e_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

// v0.4.0 stores compression.type=zstd without effect. The switch applies it, and must not stop that release's backups and mirrors.
func TestUpgradeLatestCompressesWhatKafkasClientsHaveAskedFor(t *testing.T) {
	t.Parallel()
	w, old := prepareWithFormat4(t)
	node := w.Nodes[0]
	w.bootWith(old, node)
	c := w.startWithClient()
	zstd := client.TopicSettings{Compression: new(client.Zstd)}
	awaitTopic := func(in *world, c *client.Client, name string, want logv1.Compression, next uint64) {
		in.until(fmt.Sprintf("topic %s has %v and %d records", name, want, next), func() error {
			got, err := c.Topic(name).Describe(w.ctx)
			if err == nil && (got.GetCompression() != want || got.GetNext() != next) {
				return fmt.Errorf("it has %v", got)
			}
			return err
		})
	}
	w.newKafkaCaller().createTopic("early", "compression.type", "zstd")
	_, err := c.Topic("early").Set(w.ctx, zstd)
	require.ErrorContains(t, err, "has no compression; upgrade all nodes")

	w.restart(node, bin)
	w.up()
	w.newKafkaCaller().createTopic("late", "compression.type", "zstd")
	_, err = c.Topic("late").Set(w.ctx, zstd)
	require.ErrorContains(t, err, "needs format 5")
	w.restart(node, old)
	w.up()
	awaitTopic(w, c, "late", client.NoCompression, 0) // the old node has replayed the creation

	w.restart(node, bin)
	w.switchToNewestFormat(formatOfPartitions)
	awaitTopic(w, c, "early", client.Zstd, 0)
	awaitTopic(w, c, "late", client.Zstd, 0)
	value := make([]byte, 64<<10)
	w.newKafkaCaller().append("late", kmsg.Record{Value: value})

	t.Log("the backup program")
	backup := filepath.Join(t.TempDir(), "backup")
	w.admin(old, "backup", "-topic", "late", "-o", backup)
	restored := prepareManaged(t)
	w.admin(bin, "inspect", "import", "-i", backup, "-name", restored.Nodes[0].Name, restored.Nodes[0].DataDir)
	awaitTopic(restored, restored.startWithClient(), "late", client.Zstd, 1)
	require.Equal(t, value, restored.fetchKafka("late", 1)[0].Value)

	t.Log("the mirror")
	target := prepareManaged(t)
	copied := target.startWithClient()
	mirror := harness.NewMirror(w.Cluster, target.Cluster, "late")
	mirror.Path = filepath.Join(old, "logd")
	require.NoError(t, mirror.Start())
	t.Cleanup(func() { _ = mirror.Close() })
	awaitTopic(target, copied, "late", client.Zstd, 1)
	require.Equal(t, value, target.fetchKafka("late", 1)[0].Value)
}
