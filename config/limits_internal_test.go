package config

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMemoryFollowsTheCgroupOnlyWithoutASetting(t *testing.T) {
	set := origins{"limits.memory": {}}
	require.Equal(t, 160*MiB, memoryBudget(defaultMemory, nil, 160*MiB))
	require.Equal(t, 4*GiB, memoryBudget(defaultMemory, nil, 4*GiB))
	require.Equal(t, GiB, memoryBudget(defaultMemory, nil, 0))
	require.Equal(t, GiB, memoryBudget(GiB, set, 160*MiB))
	require.Equal(t, 100*MiB, memoryBudget(100*MiB, nil, 160*MiB), "set by a program")
	require.Zero(t, memoryBudget(0, set, 160*MiB))
}
