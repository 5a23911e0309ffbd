// Package interop runs Kafka's clients, unchanged, against the built programs. README.md says how.
package interop
