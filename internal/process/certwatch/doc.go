// Package certwatch reloads the certificates of a tlsconf.Source when their files change.
//
// Invariant: a source changes only from one valid set of files to another. A set that does not
// load changes nothing, and is logged and counted once. A set that has loaded is used for every
// handshake from then on.
//
// The files are read every two seconds and compared by content. Notifications (inotify) would be
// faster, but they would have to follow the symlinks that Kubernetes swaps and files that are
// renamed, and some file systems send none. Reading three small files costs almost nothing.
//
// The agent and the proxy run a Watcher. It never ends a connection. Importable, not promised.
package certwatch
