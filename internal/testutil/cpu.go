//go:build unix

package testutil

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// ReportCPU starts to count the CPU time of the whole process. The returned function reports that time per operation. On
// a busy machine, CPU time is more informative than elapsed time.
func ReportCPU(b *testing.B) (done func()) {
	used := func() time.Duration {
		var u syscall.Rusage
		require.NoError(b, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	before := used()
	return func() { b.ReportMetric(float64(used()-before)/float64(b.N), "cpu-ns/op") }
}
