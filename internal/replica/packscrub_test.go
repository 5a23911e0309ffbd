package replica_test

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/vfs"
)

// packHarms return the new contents of a file, or nil to delete it.
var packHarms = map[string]func([]byte) []byte{
	"corrupt":   func(b []byte) []byte { b[len(b)/4] ^= 1; return b },
	"truncated": func(b []byte) []byte { return b[:len(b)/2] },
	"deleted":   func([]byte) []byte { return nil },
}

// bootScrubbed boots a cluster with at least three runs of the topics a and b.
func bootScrubbed(t *testing.T, nodes int, rate int64) (*cluster, written) {
	c, w := bootPacked(t, nodes, func(c *replica.Config) { c.ScrubRate = rate }), written{}
	for range 3 {
		w.write(c, 20, "a", "b")
		time.Sleep(9 * time.Second)
	}
	return c, w
}

func (n *node) packContents(f manifest.File) []byte {
	data, err := vfs.ReadFile(n.fs, n.r.Topics().Packs.Path(f))
	require.NoError(n.c.t, err)
	return data
}

// replacePack changes a file as another program would. Without data, it deletes the file.
func (n *node) replacePack(f manifest.File, data []byte) {
	name := n.r.Topics().Packs.Path(f)
	_ = n.fs.Remove(name)
	if data != nil {
		file, err := n.fs.Create(name)
		require.NoError(n.c.t, err)
		_, err = file.WriteAt(data, 0)
		require.NoError(n.c.t, err)
		require.NoError(n.c.t, file.Close())
	}
}

func TestPeersRepairThePacksThatAScrubFinds(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		c, w := bootScrubbed(t, 3, 1<<20)
		runs, intact := c.leader().r.Topics().View().Runs, map[manifest.File][]byte{}
		for _, harm := range packHarms {
			for f := range runs[:1].Files {
				intact[f] = c.leader().packContents(f)
				c.leader().replacePack(f, harm(slices.Clone(intact[f])))
				c.followers()[0].replacePack(f, harm(slices.Clone(intact[f])))
			}
			runs = runs[1:]
		}
		time.Sleep(time.Minute)
		for _, n := range c.up() {
			for f, data := range intact {
				require.Equal(t, data, n.packContents(f), n.id)
			}
			require.Zero(t, n.r.Stats().Packs.MissingBytes)
		}
		w.requireOn(c, "a", 0)
	})
}

func TestASingleNodeNamesRemediesForALostFile(t *testing.T) {
	t.Parallel()
	for name, harm := range packHarms {
		for _, isIndex := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " index=", isIndex), func(t *testing.T) {
				testutil.Bubble(t, func(t *testing.T) {
					c, w := bootScrubbed(t, 1, 1<<20)
					n := c.leader()
					run := n.r.Topics().View().Runs[0]
					f := run.Packs[0]
					if isIndex {
						f = run.Index
					}
					intact := n.packContents(f)
					n.replacePack(f, harm(slices.Clone(intact)))
					time.Sleep(70 * time.Second)
					require.Contains(t, n.r.Stats().Packs.Loss.Advice, n.r.Topics().Packs.Path(f))
					n.replacePack(f, intact)
					time.Sleep(10 * time.Second)
					require.Zero(t, n.r.Stats().Packs.MissingBytes)
					w.requireOn(c, "a", 0)

					n.replacePack(f, harm(intact))
					require.NoError(t, n.stop())
					n.start()
					time.Sleep(70 * time.Second)
					trims := regexp.MustCompile(`logd topic trim -before (\d+) (\w+)`).FindAllStringSubmatch(n.r.Stats().Packs.Loss.Advice, -1)
					require.Len(t, trims, 2)
					for _, trim := range trims {
						before, _ := strconv.Atoi(trim[1])
						require.NoError(t, n.r.TrimTopic(t.Context(), trim[2], 0, record.Offset(before)))
						w.requireOn(c, trim[2], 60)
					}
					time.Sleep(40 * time.Second)
					require.Zero(t, n.r.Stats().Packs.MissingBytes)
					require.Empty(t, n.r.Stats().Packs.Failure)
				})
			})
		}
	}
}

func TestAScrubOfPacksKeepsItsRateAndResumes(t *testing.T) {
	t.Parallel()
	testutil.Bubble(t, func(t *testing.T) {
		const rate = 512
		c, _ := bootScrubbed(t, 1, rate)
		n := c.leader()
		runs := n.r.Topics().View().Runs
		last := runs[len(runs)-1].Packs[0]
		n.replacePack(last, packHarms["corrupt"](n.packContents(last)))
		starts := 0
		for ; !n.r.Topics().Packs.IsCorrupt(last); starts++ {
			require.Less(t, starts, 5)
			require.NoError(t, n.stop())
			n.start()
			time.Sleep(time.Duration(runs.Size()/rate/2) * time.Second)
		}
		require.Greater(t, starts, 1)
	})
}
