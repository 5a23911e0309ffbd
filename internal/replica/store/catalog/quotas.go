package catalog

import (
	"fmt"
	"strings"
	"sync"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/jobs"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/wire/record"
)

// Kind is what a quota counts.
type Kind int

// The kinds, which are also the indexes of Quotas.
const (
	Topics Kind = iota
	Cursors
	Queues
	kinds
)

// String returns the plural noun, which also names the kind's block of settings.
func (k Kind) String() string { return [kinds]string{"topics", "cursors", "queues"}[k] }

func byKind(c entry.Counts) [kinds]uint32 { return [kinds]uint32{c.Topics, c.Cursors, c.Queues} }

// Quota is the usage of one kind, and its limits. A limit is 0 if the cluster's format does not have it.
type Quota struct {
	Kind                       Kind
	Used, Max, MaxPerPrincipal uint32
	ByAdmins                   uint32 // counts against no principal
	ByLargest                  uint32 // the most that one principal has created
	Largest                    string // describes that principal
}

// LargestUser returns a clause that says who has created most.
func (q Quota) LargestUser() string {
	if q.ByAdmins >= q.ByLargest {
		return fmt.Sprintf("administrators have created %d", q.ByAdmins)
	}
	return fmt.Sprintf("%s has created %d", q.Largest, q.ByLargest)
}

// Quotas has the quota of each kind.
type Quotas [kinds]Quota

// Quotas returns the usage and the limits in force.
func (c *Catalog) Quotas() (all Quotas) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	l, s := &c.summary.Limits, &c.shares
	used := byKind(c.summary.Counts)
	limits := [kinds]uint32{l.Max, l.Cursors, l.Queues}
	shares := byKind(l.Share)
	for k := range kinds {
		all[k] = Quota{
			Kind: k, Used: used[k], Max: limits[k], MaxPerPrincipal: shares[k],
			ByAdmins: s.byAdmins[k], ByLargest: s.byLargest[k], Largest: c.creators.describe(s.largest[k]),
		}
	}
	return all
}

// JobUsage is the use of queues.max_jobs.
type JobUsage struct {
	jobs.Quota
	Dead      int // rows of dead jobs
	ByLargest int // the most rows of unfinished jobs in one queue
	Largest   record.Consumer
}

// LargestUser returns a clause that says which queue has most.
func (u JobUsage) LargestUser() string {
	if u.Dead >= u.ByLargest {
		return fmt.Sprintf("%d are dead", u.Dead)
	}
	return fmt.Sprintf("%s has %d", u.Largest, u.ByLargest)
}

// JobQuota returns the rows of all queues, and their limit.
func (c *Catalog) JobQuota() jobs.Quota {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.summary.JobQuota()
}

// JobUsage visits every queue, which is why Quotas does not include it.
func (cs *Consumers) JobUsage() JobUsage {
	u := JobUsage{Quota: cs.c.JobQuota()}
	if u.Rows == 0 {
		return u
	}
	u.Rows = 0 // the tables may be newer than the summary
	for q := range cs.From(record.Consumer{Queue: true}) {
		if q.JobRows == 0 {
			continue
		}
		s := q.Jobs.Summary()
		dead := int(s.Counts[jobs.Dead])
		u.Rows += s.Rows
		u.Dead += dead
		if s.Rows-dead > u.ByLargest {
			u.Largest = q.Consumer
			u.ByLargest = s.Rows - dead
		}
	}
	return u
}

// shares sums up what the creators have.
type shares struct {
	fullest             float64
	byAdmins, byLargest [kinds]uint32
	largest             [kinds]uint64
}

func sharesOf(m *machine.Machine) shares {
	s := shares{fullest: m.FullestShare()}
	for creator, has := range m.Creators {
		for k, n := range byKind(has) {
			if creator == 0 {
				s.byAdmins[k] = n
			} else if n > s.byLargest[k] {
				s.largest[k], s.byLargest[k] = creator, n
			}
		}
	}
	return s
}

// creatorNames is a cache of at most maxNames names of maxNameBytes.
type creatorNames struct {
	mu    sync.RWMutex
	names map[uint64]string
}

const maxNames, maxNameBytes = 4096, 128

// NameCreator notes the principal of a creator for Quotas, since the replicated state has only its hash.
func (c *Catalog) NameCreator(creator uint64, principal string) {
	n := &c.creators
	if n.get(creator) != "" {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.names == nil || len(n.names) == maxNames {
		n.names = make(map[uint64]string) // active principals come back with their next call
	}
	n.names[creator] = strings.Clone(principal[:min(len(principal), maxNameBytes)])
}

func (n *creatorNames) get(creator uint64) string {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.names[creator]
}

func (n *creatorNames) describe(creator uint64) string {
	if name := n.get(creator); name != "" {
		return fmt.Sprintf("principal %q", name)
	}
	return "one principal"
}
