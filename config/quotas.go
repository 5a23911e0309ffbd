package config

import "time"

// maxQuota bounds the number of topics, of cursors and of queues.
const maxQuota = 10_000_000

// Cursors bounds the cursors of the cluster. The leader's limits apply: use the same on all nodes.
// A lower limit deletes nothing.
type Cursors struct {
	// How many cursors may exist. Each takes memory on every node.
	Max int `hcl:"max,optional" reload:"yes"`
	// How many of them one principal may create, so that a faulty client leaves some for the others. 0: 80% of max.
	MaxPerPrincipal int `hcl:"max_per_principal,optional" reload:"yes"`
}

// Queues bounds the queues of the cluster. The leader's limits apply: use the same on all nodes.
// A lower limit deletes nothing.
type Queues struct {
	// How many queues may exist. Each takes memory on every node.
	Max int `hcl:"max,optional" reload:"yes"`
	// How many of them one principal may create, so that a faulty client leaves some for the others. 0: 80% of max.
	MaxPerPrincipal int `hcl:"max_per_principal,optional" reload:"yes"`
	// How many leased, scheduled, delayed, blocked and dead jobs all queues together may track. A plain backlog does not
	// count. Each takes about 120 bytes of memory on every node. Scheduling stops at 80%, which leaves the rest to running jobs.
	MaxJobs int `hcl:"max_jobs,optional" reload:"yes"`
	// Whether a receive creates a missing queue. With false it fails, so a misspelt name cannot run finished jobs again.
	// logd queue create works either way. Unset: true.
	Create *bool `hcl:"create,optional" reload:"yes"`
}

// IsImplicit returns whether a receive creates a missing queue.
func (q Queues) IsImplicit() bool { return q.Create == nil || *q.Create }

// RequestIDs sets how long the cluster deduplicates retries. The leader's settings apply: use the
// same on all nodes. The newest 65,536 ids are always kept.
type RequestIDs struct {
	// How many request ids the cluster keeps. Each takes about 32 bytes of memory on every node. At the limit, a new id
	// evicts the oldest id of the principal that holds most.
	Max int `hcl:"max,optional" reload:"yes"`
	// How long an id is kept. A later retry is appended again.
	Age time.Duration `hcl:"age,optional" reload:"yes"`
}

// Transactions bounds Kafka's transactions. The leader's settings apply: use the same on all nodes.
type Transactions struct {
	// The longest transaction.timeout.ms that a producer may ask for. Readers wait that long behind a producer that has
	// died. 0 refuses transactions.
	MaxTimeout time.Duration `hcl:"max_timeout,optional" reload:"yes"`
}

func (v *validator) quotas(c *Node) {
	// A program that builds a Node itself may leave these blocks zero, which selects the defaults.
	isGiven := func(path string, isZero bool) bool {
		_, isSet := v.origins[path]
		return isSet || !isZero
	}
	count := func(path string, n, most int) {
		if isGiven(path, n == 0) {
			checkRange(v, path, n, 1, most)
		}
	}
	count("cursors.max", c.Cursors.Max, maxQuota)
	count("queues.max", c.Queues.Max, maxQuota)
	count("queues.max_jobs", c.Queues.MaxJobs, 100_000_000)
	count("request_ids.max", c.RequestIDs.Max, 100_000_000)
	if isGiven("request_ids.age", c.RequestIDs.Age == 0) {
		checkRange(v, "request_ids.age", c.RequestIDs.Age, 2*time.Minute, 366*24*time.Hour)
	}
	checkRange(v, "transactions.max_timeout", c.Transactions.MaxTimeout, 0, 24*24*time.Hour) // Kafka has it in 31 bits of milliseconds
	checkRange(v, "topics.max_per_principal", c.Topics.MaxPerPrincipal, 0, maxQuota)
	checkRange(v, "cursors.max_per_principal", c.Cursors.MaxPerPrincipal, 0, maxQuota)
	checkRange(v, "queues.max_per_principal", c.Queues.MaxPerPrincipal, 0, maxQuota)
}
