// Package deptest reads the import graph of the module, so that its test can check the import
// rules in ARCHITECTURE.md.
//
// Invariant: the graph contains what ships, without the imports of tests, as the go command sees
// it on this platform without cgo. A path in a message is a shortest one.
//
// Only its own test uses the package. It looks only at the names, the imports and the comments of
// packages.
package deptest
