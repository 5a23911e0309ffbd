// Package kubernetes follows docs/ops/kubernetes.md on real clusters. README.md says how to run its test.
package kubernetes
