// Package files reads and writes the files that people handle. It is separate from vfs because the proxy must not
// import the storage packages.
//
// # Reading
//
// Read and ReadText take a size limit, so that a wrong path, such as that of a backup, cannot exhaust the memory.
//
// Editors on Windows and PowerShell begin a file with a byte-order mark, or write it in UTF-16. One decoder handles
// both, and guesses no other encoding. Decode is for streams and UTF8 for bytes; they let binary data pass. Text and
// ReadText refuse it. Every environment variable goes through Unquote, since it may come from such a file.
//
// # Writing
//
// Create and Replace write the files that commands make for their users, such as keys and backups. A file gets its
// name only when it is complete. A killed process leaves the incomplete file under a name that ends in ".partial".
// Several processes may write to such a folder, and its file system may lack links or directory syncs.
// For a data directory, which one process owns, use vfs.WriteFileAtomic.
//
// An operator runs commands as root, and the service runs as its own user. So a file that root writes into
// a directory belongs to the directory's owner (InheritOwner).
//
// # Sealed files
//
// A sealed file is small and readable: one line, then a line with its CRC-32C in eight hex digits.
package files
