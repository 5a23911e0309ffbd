// Package syntax parses, checks and formats the short values that people type and read: words, sizes, durations, times,
// the start of a read, and paths in ZooKeeper. Settings, commands and the HTTP API share it, so a value looks the same
// everywhere.
//
// The error for a time or a duration gives the cause and the remedy. The caller adds the value and where it came from.
package syntax
