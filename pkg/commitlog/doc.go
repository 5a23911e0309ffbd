// Package commitlog stores the entries of one replicated log on one node, and
// finds records in them by offset: that of the log, or that of a topic ([Link]).
//
// The invariant: what [Log.Append] acknowledged is there, identical, after any
// crash, and nothing that was not appended is ever read. DESIGN.md beside this
// file numbers the parts of it (I1…), says what each failure leads to, and lists
// the files of the package in the order to read them. docs/format.md lists the files
// on disk.
//
// The package raftstore appends, truncates and reads entries by index. The state
// machine of replica publishes offsets when it applies entries. server reads by
// offset, and waits. This package never talks to a network, knows nothing of Raft's
// library, retries no write and no sync, and leaves no goroutine behind.
//
// It is promised to importers.
package commitlog
