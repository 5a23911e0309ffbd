// Package forwardtest has a proxy's data path in front of a cluster of fake nodes, for the tests
// of the packages that make up that path.
//
// A test makes a Cluster, chooses a leader, and calls a Proxy like any client. The nodes share
// one log, which deduplicates batches as the real state machine does. A test can stop nodes, make
// them lag, and look at or change what they are asked.
package forwardtest
