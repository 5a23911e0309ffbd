package sim

import (
	"cmp"
	"sync/atomic"
	"time"
)

// machineModel says how much CPU time a node gets. Its zero value is a machine with spare cores.
type machineModel struct {
	// The node runs only for the first part of each period. A period of 0: always.
	runs, period time.Duration
	// isQuota makes that share a quota, which the node can read. It uses the quota up only while it leads.
	isQuota bool
}

var (
	starved = machineModel{runs: 10 * time.Millisecond, period: 160 * time.Millisecond}
	quota   = machineModel{runs: 15 * time.Millisecond, period: 100 * time.Millisecond, isQuota: true}
)

// simCPU is the processor of a simHost. Code takes no virtual time, so a lack of CPU shows only as waits: when a node
// receives data, when it has synced, and when it samples its speed.
type simCPU struct{ model atomic.Pointer[machineModel] }

func (c *simCPU) set(m machineModel) { c.model.Store(&m) }

func (c *simCPU) get() machineModel { return *cmp.Or(c.model.Load(), new(machineModel)) }

// isThrottled reports whether the node has more work than its share of m.
func (n *simNode) isThrottled(m machineModel) bool {
	return m.period > 0 && (!m.isQuota || n.leads())
}

// awaitCPU blocks until the node's machine lets it run.
func (n *simNode) awaitCPU() {
	m := n.host.cpu.get()
	if !n.isThrottled(m) {
		return
	}
	if phase := time.Since(n.host.created) % m.period; phase >= m.runs {
		time.Sleep(m.period - phase)
	}
}

// cpuUsage implements replica.Config.CPU.
func (n *simNode) cpuUsage() (used time.Duration, limit float64) {
	m := n.host.cpu.get()
	cores := 0.05
	limit = 4
	if n.isThrottled(m) {
		cores = m.runs.Seconds() / m.period.Seconds()
	}
	if m.isQuota {
		limit = m.runs.Seconds() / m.period.Seconds()
	}
	n.cpuUsed += time.Duration(cores * float64(time.Since(n.cpuReadAt)))
	n.cpuReadAt = time.Now()
	return n.cpuUsed, limit
}
