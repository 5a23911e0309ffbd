// Package config defines the settings of logd nodes and logproxies: structs with their HCL names,
// defaults, loading and validation.
//
// Invariant: a configuration that LoadNode or LoadProxy returns without an error has passed
// Validate. Otherwise, the error lists all problems, each with its HCL path and, if it comes from
// a file, with file and line.
//
// The package reads only the files that it is given, apart from the kernel's network information when it chooses an
// address to advertise. It opens no listener and no connection. From this module it imports only internal/wire/record and a few
// small packages in internal. Its API is stable: see docs/promises.md.
package config
