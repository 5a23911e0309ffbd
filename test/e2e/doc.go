// Package e2e tests the built binaries from outside. It kills, pauses and restarts three nodes and a proxy
// under load, and then looks for every record on every node. It also has the tests of bad input, and the named
// tests of those defects of prior art that are visible only from outside.
//
// Some tests need root or docker, and carry the build tag system. They put every process on its own test host
// (a network namespace or a container), or run the commands of README.md. Tests that mostly wait, for
// heartbeats and for processes to start, use t.Parallel(), because two of them need little more of two cores
// than one.
package e2e
