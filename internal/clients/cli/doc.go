// Package cli contains what the commands of logd and logproxy share: running a command, its flags
// and help, exit codes, output as a table or JSON, connection flags, and progress.
//
// Invariants: results go to standard output, and everything else, such as errors and progress, to
// standard error. The exit code is 0 for success, 1 for a failure, 2 for a mistake in the command
// line, and 3 for a fatal fault of the process.
//
// The output of -format json follows the rule for keys in docs/ops/monitoring.md, which
// test/promises/jsonkeys checks.
//
// The commands' workflows are in cmd/internal. They take options and return values; cmd/logd parses the flags and
// prints. An error may name a flag as its remedy. This package is outside cmd because tests elsewhere use it.
//
// The package never ends the process: only main does.
package cli
