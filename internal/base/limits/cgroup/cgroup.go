// Package cgroup reads the limits that a container or a service manager has set for this process.
package cgroup

import (
	"math"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// MemoryLimit returns the bytes at which the kernel kills the process, under cgroup v1 or v2. It returns 0 if there is
// no limit, or if it cannot be read.
func MemoryLimit() int64 {
	limit, err := memlimit.FromCgroup()
	if err != nil {
		return 0
	}
	return int64(min(limit, math.MaxInt))
}
