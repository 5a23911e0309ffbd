// Package partitions tests that a topic's name is enough, however many partitions the topic has. It sends the same random
// calls to topics with different partitions, and compares what their clients see. See DESIGN.md.
package partitions
