// Package blocking makes system calls that wait for a disk, and lets other goroutines run meanwhile.
//
// Go runs goroutines on GOMAXPROCS processors. In an ordinary system call a goroutine keeps its processor until
// the runtime's monitor thread takes it away, which can take milliseconds (see the package sysmon). A few
// slow reads would hold up the whole process. These calls give up the processor at once.
//
// That holds in a process with a slowed monitor, on Linux for amd64 and arm64. Elsewhere the calls are the ordinary ones.
package blocking
