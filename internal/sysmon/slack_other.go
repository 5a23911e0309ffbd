//go:build !linux

package sysmon

// Slow does nothing, since only Linux has timer slack.
func Slow() {}

// RestoreThread does nothing.
func RestoreThread() {}
