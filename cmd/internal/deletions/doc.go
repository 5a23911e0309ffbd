// Package deletions tests that a cluster deletes what the manual says, and nothing else. It runs whole nodes in virtual
// time, changes their settings at random, and compares them with a model after each call. See DESIGN.md.
package deletions
