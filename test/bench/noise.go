package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/logd-io/logd/test/harness"
)

// Two figures show how far to trust a measurement. Both are in percent of one CPU.
const (
	noiseColumn = "(other CPU %)" // all but the measured servers and the clients: idle clusters, the kernel, the hypervisor
	jitColumn   = "(JIT %)"       // above 10, Kafka was not warm
)

// observe returns the figures of f, with the CPU time per record, the servers' memory afterwards, and the noise.
func (t target) observe(f func() result) figures {
	jit := jitCPU(t.nodes)
	machine := machineCPU()
	begun := time.Now()
	r := t.charge(f)
	elapsed := time.Since(begun)
	own := time.Duration((r.extra.get(clientsCPU) + r.extra.get(serversCPU)) * float64(r.records) * float64(time.Microsecond))
	percent := func(d time.Duration) float64 { return max(0, 100*d.Seconds()/elapsed.Seconds()) }
	noise := figures{{noiseColumn, percent(machineCPU() - machine - own)}, {jitColumn, percent(jitCPU(t.nodes) - jit)}}
	return slices.Concat(r.figures(), t.memory(), noise)
}

func (t target) servers() []*harness.Process {
	if t.proxy == nil {
		return t.nodes
	}
	return append(slices.Clone(t.nodes), t.proxy)
}

// memory returns the sum over the target's processes.
func (t target) memory() figures {
	var sum int64
	for _, p := range t.servers() {
		sum += must(p.Memory())
	}
	return figures{{"resident MiB", mib(sum)}}
}

// ticks adds fields of a line from /proc that count CPU time.
func ticks(line string, indexes ...int) (sum time.Duration) {
	fields := strings.Fields(line)
	for _, i := range indexes {
		sum += time.Duration(must(strconv.ParseInt(fields[i], 10, 64))) * 10 * time.Millisecond
	}
	return sum
}

// machineCPU returns the time that all processes have used, or that the hypervisor has taken.
func machineCPU() time.Duration {
	const user, nice, kernel, irq, softIRQ, stolen = 1, 2, 3, 6, 7, 8
	return ticks(string(must(os.ReadFile("/proc/stat"))), user, nice, kernel, irq, softIRQ, stolen)
}

// idleCPU returns the time that the CPUs have had nothing to do.
func idleCPU() time.Duration {
	const idle, awaitingDisk = 4, 5
	return ticks(string(must(os.ReadFile("/proc/stat"))), idle, awaitingDisk)
}

// counterAfter returns the number that follows a label in a file of /proc.
func counterAfter(path, label string) (n int64) {
	_, rest, _ := strings.Cut(string(must(os.ReadFile(path))), label)
	must(fmt.Sscan(rest, &n))
	return n
}

// loopbackBytes returns the bytes that the processes of this machine have sent to each other.
func loopbackBytes() int64 { return counterAfter("/proc/net/dev", " lo:") }

// transferredBytes returns the bytes that a process has read and written, in sockets and files.
func transferredBytes(pid int) int64 {
	path := fmt.Sprintf("/proc/%d/io", pid)
	return counterAfter(path, "rchar:") + counterAfter(path, "wchar:")
}

// jitCPU returns the time that the compiler threads of JVMs have used.
func jitCPU(processes []*harness.Process) (sum time.Duration) {
	const user, kernel = 11, 12 // counted from the end of the thread's name
	for _, p := range processes {
		for _, path := range must(filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", p.PID()))) {
			text, _ := os.ReadFile(path) // a thread may end
			if _, rest, found := strings.Cut(string(text), " CompilerThre) "); found {
				sum += ticks(rest, user, kernel)
			}
		}
	}
	return sum
}

// syncDisk writes out the dirty pages of the filesystem that has dir.
func syncDisk(ctx context.Context, dir string) error {
	if out, err := exec.CommandContext(ctx, "sync", "-f", dir).CombinedOutput(); err != nil {
		return fmt.Errorf("sync %s: %w: %s", dir, err, out)
	}
	return nil
}

// settle waits for the work that earlier loads have left behind, such as dirty pages and compiling. A machine that
// stays busy shows in the noise.
func (b *bench) settle(ctx context.Context) {
	const step = 100 * time.Millisecond
	check(syncDisk(ctx, b.dir))
	for range b.scaled(10) {
		before := machineCPU()
		harness.Sleep(ctx, step)
		if machineCPU()-before <= step/3 {
			return
		}
	}
}
