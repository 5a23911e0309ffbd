//go:build !linux || !(amd64 || arm64)

package sysmon

// Slow does nothing, since the package blocking does not support this system.
func Slow() {}

// RestoreThread does nothing.
func RestoreThread() {}
