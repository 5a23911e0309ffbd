package main

import "syscall"

// dieWithThread has the kernel kill a process when the thread that started it ends. A command that outlived
// logd work would have no lease, and might read only a part of its value.
func dieWithThread(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }
