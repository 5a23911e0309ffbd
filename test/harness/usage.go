package harness

import (
	"context"
	"errors"
	"time"

	"github.com/logd-io/logd/internal/base/wait"
)

// Usage is a process's share of a CPU over some time, and its memory at the end.
type Usage struct {
	CPU       float64 // % of one CPU
	Memory    int64   // bytes, as from Process.Memory
	OwnMemory int64   // bytes, as from Process.OwnMemory
}

// MeasureUsage waits for d, and returns what each process has used meanwhile.
func MeasureUsage(ctx context.Context, processes []*Process, d time.Duration) (used []Usage, err error) {
	before := make([]time.Duration, len(processes))
	for i, p := range processes {
		before[i], err = p.CPU()
		if err != nil {
			return nil, err
		}
	}
	begun := time.Now()
	if err := wait.Sleep(ctx, d); err != nil {
		return nil, err
	}
	for i, p := range processes {
		cpu, errCPU := p.CPU()
		percent := 100 * float64(cpu-before[i]) / float64(time.Since(begun))
		memory, errMemory := p.Memory()
		own, errOwn := p.OwnMemory()
		if err := errors.Join(errCPU, errMemory, errOwn); err != nil {
			return nil, err
		}
		used = append(used, Usage{CPU: percent, Memory: memory, OwnMemory: own})
	}
	return used, nil
}
