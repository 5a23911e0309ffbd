package partitions

import (
	"flag"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/gobuild"
	"github.com/logd-io/logd/internal/testutil/suite"
)

var (
	firstSeed = flag.Uint64("from", 1, "the first seed of TestManySeeds")
	seeds     = flag.Uint64("seeds", 2, "how many seeds TestManySeeds runs")
)

// programs is the directory of the built logd.
var programs string

func TestMain(m *testing.M) {
	testutil.VerifyMain(gobuild.Suite{M: m, Build: func(bin string) error {
		programs = bin
		return gobuild.Run(gobuild.Command("../..", bin, "./cmd/logd"))
	}})
}

func TestOneShortSeed(t *testing.T) {
	t.Parallel()
	newWorld(t, 0).play(10)
}

func TestManySeeds(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	for i := range *seeds {
		t.Run(fmt.Sprint(*firstSeed+i), func(t *testing.T) {
			t.Parallel()
			newWorld(t, *firstSeed+i).play(40)
		})
	}
}

func TestOnlyAcceptedDifferencesPass(t *testing.T) {
	t.Parallel()
	m := newModel()
	for _, value := range []string{"a", "b", tombstone, "c"} {
		m.write(write{"k", value})
	}
	m.compact()
	m.write(write{"k", "d"})
	for _, c := range []struct {
		got                    []string
		partitions             uint32
		isFollower, isAccepted bool
	}{
		{[]string{"a", "b", "-", "c", "d"}, 1, true, true},
		{[]string{"a", "b", "-", "-", "c", "d"}, 2, true, true},
		{[]string{"a", "b", "-", "-", "c", "d"}, 1, true, false},
		{[]string{"a", "b", "-", "c", "-", "d"}, 2, true, false},
		{[]string{"b", "a", "-", "c", "d"}, 2, false, false},
		{[]string{"a", "c", "d"}, 2, false, true},
		{[]string{"a", "c", "d"}, 2, true, false},
		{[]string{"d"}, 2, false, false},
		{[]string{"c", "d", "d"}, 2, false, false},
	} {
		mismatches := m.expect(&twin{partitions: c.partitions}, c.isFollower).mismatches(histories{"k": c.got})
		require.Equal(t, c.isAccepted, len(mismatches) == 0, "%+v", c)
	}
}
