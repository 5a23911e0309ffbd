// Package blocking makes system calls that wait for a disk, and lets other goroutines run meanwhile.
//
// Go runs goroutines on GOMAXPROCS processors. In an ordinary system call a goroutine keeps its processor until
// the runtime's monitor thread takes it away, which can take milliseconds (see the package sysmon). A few
// slow reads would hold up the whole process. These calls give up the processor at once. The exception is a short
// sync of a lightly loaded server (see syncPolicy).
//
// The calls do so only on Linux for amd64 and arm64, and only after sysmon.Slow has slowed the monitor thread.
// Otherwise they are ordinary system calls.
package blocking
