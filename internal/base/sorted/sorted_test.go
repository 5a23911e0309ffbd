package sorted_test

import (
	"cmp"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/sorted"
)

func treeOf(items ...int) sorted.Tree[int] {
	tree := sorted.Family[int](2)(cmp.Less)
	for _, item := range items {
		tree.ReplaceOrInsert(item)
	}
	return tree
}

func TestCeilingAndFloorFindTheNearestItem(t *testing.T) {
	tree := treeOf(50, 10, 40, 20, 30)
	// 0 stands for no item.
	for key, want := range map[int][2]int{5: {0, 10}, 10: {10, 10}, 35: {30, 40}, 50: {50, 50}, 55: {50, 0}} {
		floor, hasFloor := tree.Floor(key)
		ceiling, hasCeiling := tree.Ceiling(key)
		require.Equal(t, want, [2]int{floor, ceiling}, key)
		require.Equal(t, [2]bool{want[0] != 0, want[1] != 0}, [2]bool{hasFloor, hasCeiling}, key)
	}
}

func TestCeilingAndFloorAllocateNothing(t *testing.T) {
	tree := treeOf(10, 20, 30)
	require.Zero(t, testing.AllocsPerRun(100, func() {
		tree.Ceiling(15)
		tree.Floor(15)
	}))
}

func TestACloneKeepsItsItems(t *testing.T) {
	tree := treeOf(1, 2, 3, 4, 5, 6, 7)
	clone := tree.Clone()
	tree.Delete(4)
	clone.ReplaceOrInsert(8)
	require.Equal(t, []int{1, 2, 3, 5, 6, 7}, slices.Collect(tree.Ascend))
	tree.Clear()
	require.Zero(t, tree.Len())
	require.Equal(t, []int{8, 7, 6, 5, 4, 3, 2, 1}, slices.Collect(clone.Descend))
}
