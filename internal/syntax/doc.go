// Package syntax parses, checks and formats the short values that people type and read: words, sizes, the start of a
// read, and paths in ZooKeeper. Settings, commands and the HTTP API share it, so a value looks the same everywhere.
package syntax
