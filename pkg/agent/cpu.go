package agent

import (
	"runtime"
	"syscall"
	"time"

	"github.com/logd-io/logd/internal/base/limits/cgroup"
)

// quotaTTL is how long a node goes by the CPU quota that it has read. Quotas can change while a process runs. The time is
// shorter than a leader takes to find itself slow, so a lower quota for all nodes causes no handover.
const quotaTTL = 10 * time.Second

// processCPU implements replica.Config.CPU for this process. It is not safe for concurrent use.
type processCPU struct {
	quota  float64 // in cores; 0: none
	readAt time.Time
}

func (p *processCPU) usage() (used time.Duration, limit float64) {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		return 0, 0
	}
	if time.Since(p.readAt) >= quotaTTL {
		p.quota = cgroup.CPULimit()
		p.readAt = time.Now()
	}
	limit = float64(min(runtime.GOMAXPROCS(0), runtime.NumCPU()))
	if p.quota > 0 {
		limit = min(limit, p.quota)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), limit
}
