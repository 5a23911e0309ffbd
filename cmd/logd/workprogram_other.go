//go:build !linux

package main

import "syscall"

// dieWithThread does nothing on this system.
func dieWithThread(*syscall.SysProcAttr) {}
