// Package sysmon makes the monitor thread of Go's runtime wake less often.
//
// Whenever an idle process gets work, that thread begins to wake every 70 µs, to look for goroutines that block
// in system calls. A server is idle between most of its messages, and on a virtual machine these wake-ups take
// a quarter of its CPU time. The runtime has no setting for the period. But Linux may end a thread's sleep late,
// by the thread's "timer slack", so this package raises that. See ADR 37.
//
// A goroutine that blocks in a system call then keeps its processor for longer. Frequent calls that wait for a
// disk therefore go through the package blocking.
package sysmon
