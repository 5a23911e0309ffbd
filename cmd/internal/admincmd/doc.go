// Package admincmd has the commands that logd and logproxy both send to the admin server of a running process:
// status, wait, reload, monitor and debug.
package admincmd
