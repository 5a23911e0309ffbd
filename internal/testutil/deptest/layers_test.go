package deptest_test

import (
	"go/parser"
	"go/token"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil/deptest"
)

// layers are the replica's layers, from the lowest. ARCHITECTURE.md draws them.
var layers = []struct {
	name     string
	packages []string
}{
	{"state", inReplica("entry", "machine", "jobs", "requestid", "kafkaconf", "manifest", "table", "row", "identity")},
	{"store", inReplica("pack", "bucket/...", "catalog", "datadir")},
	{"consensus", append(inReplica("raftnet", "election", "followers", "divergence", "repair", "raftlog", "future", "internal/slowness"), "internal/replica/consensus/raftstore")},
	{"leader", inReplica(
		"batcher", "dispatch", "coordinator", "retention", "packer", "reserve",
		"internal/admit", "internal/space", "internal/handover", "internal/maintenance", "internal/lead", "internal/upkeep",
	)},
}

func inReplica(names ...string) (packages []string) {
	for _, name := range names {
		packages = append(packages, "internal/replica/"+name)
	}
	return packages
}

// upTo returns the packages of a layer and of all below it.
func upTo(name string) []string {
	packages := []string{"internal/wire/record", "pkg/commitlog"} // the state layer uses commitlog's types, and no disk
	if name != "state" {
		packages = append(packages, "pkg/vfs")
	}
	for _, l := range layers {
		packages = append(packages, l.packages...)
		if l.name == name {
			break
		}
	}
	return packages
}

// replicaRows returns the import table of the replica. A package imports only its own layer and those below it.
func replicaRows() deptest.May {
	rows := deptest.May{
		{Package: "internal/replica", Imports: append(upTo("leader"), "internal/replica/probe")},
		{Package: "internal/replica/export", Imports: upTo("state")},
		{Package: "internal/replica/offline", Imports: append(upTo("consensus"), "internal/replica/export", "pkg/vfs/overlay")},
		{Package: "internal/replica/probe", Imports: upTo("consensus")},
		{Package: "internal/replica/sim"},
	}
	for _, l := range layers {
		for _, p := range l.packages {
			rows = append(rows, deptest.Row{Package: p, Imports: upTo(l.name)})
		}
	}
	return rows
}

func TestEachPackageNamesItsLayer(t *testing.T) {
	for _, l := range layers {
		for _, p := range l.packages {
			paths, err := filepath.Glob(filepath.Join("../../..", strings.TrimSuffix(p, "/..."), "*.go"))
			require.NoError(t, err)
			sentence := "It belongs to the replica's " + l.name + " layer"
			isNamed := slices.ContainsFunc(paths, func(path string) bool {
				f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.PackageClauseOnly|parser.ParseComments)
				require.NoError(t, err)
				return strings.Contains(strings.Join(strings.Fields(f.Doc.Text()), " "), sentence)
			})
			if !isNamed {
				t.Errorf("the comment of %s lacks %q", p, sentence)
			}
		}
	}
}
