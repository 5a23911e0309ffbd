// Package daemon runs a node, a proxy or a mirror as a process: its logger, reloads on SIGHUP, the messages to a
// service manager, and the settings of the garbage collector. It imports none of these servers, so both programs use it.
package daemon
