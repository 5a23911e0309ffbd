// Package owner keeps files readable for the programs that need them.
//
// An operator runs commands as root, and the service runs as its own user. A file that root writes into
// a directory belongs to the directory's owner, as if the owner had written it. For other users nothing
// changes.
package owner
