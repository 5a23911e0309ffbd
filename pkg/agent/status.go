package agent

import (
	"context"
	"time"

	"github.com/logd-io/logd/internal/node/monitor"
	"github.com/logd-io/logd/internal/replica"
)

// Status is the response of /api/status on the admin server.
type Status struct {
	ID        string   `json:"id"`
	Version   string   `json:"version"`
	ClusterID string   `json:"cluster_id,omitempty"`
	State     string   `json:"state"` // idle, follower, candidate, leader, shutdown
	Term      uint64   `json:"term"`
	LeaderID  string   `json:"leader_id,omitempty"`
	Unreached []string `json:"unreached_ids,omitempty"` // nodes that this one cannot connect to, its leader among them
	Ready     bool     `json:"ready"`
	Reasons   []string `json:"reasons"`     // why not ready
	Next      uint64   `json:"next_offset"` // the readable range of the topic "default" is [lowest, next)
	Lowest    uint64   `json:"lowest_offset"`
	Position  uint64   `json:"position"` // the number of records ever appended to all topics
	Format    int      `json:"format"`   // the cluster's storage format, as far as this node has applied the log
	Topics    Topics   `json:"topics"`
	LogBytes  int64    `json:"log_bytes"` // segments and packs
	Packs     Packs    `json:"packs"`
	Bucket    Bucket   `json:"bucket,omitzero"`
	Warnings  []string `json:"warnings"`          // faults of the storage that leave the node ready
	Damaged   uint64   `json:"damaged_entries"`   // unreadable entries, to be repaired from peers
	Repairs   string   `json:"repairs,omitempty"` // what the current repair waits for
	Clock     string   `json:"clock,omitempty"`   // how the clock affects retention, if it does
	Scrubbed  uint64   `json:"scrubbed_bytes"`    // since the node started
	Scrubs    uint64   `json:"scrub_passes"`
	DiskFree  uint64   `json:"disk_free_bytes"` // that the node may still write
	DiskLow   bool     `json:"disk_low"`        // below the reserve
	Addrs     Addrs    `json:"addresses"`
	Member    string   `json:"member,omitempty"` // the node's path in ZooKeeper, if it is registered there
	Members   []Member `json:"members"`
	ACL       ACL      `json:"acl"`
}

// Topics sums up the topics.
type Topics struct {
	Enabled  bool     `json:"enabled"`              // true on every ready node
	Count    int      `json:"count"`                // besides "default"
	Holder   string   `json:"holds_most,omitempty"` // the topic that holds most disk space
	Held     uint64   `json:"held_bytes"`
	Warnings []string `json:"warnings"`
}

// ACL describes the access policy that is in force on a node.
type ACL struct {
	// Policy is the digest of the model, the rules and ConsumerNames, or "none" if roles decide alone.
	Policy        string `json:"policy"`
	ConsumerNames string `json:"consumer_names"` // off, warn or enforce
	// MissingRules are the lines that "enforce" would have needed for the calls at this node under "warn".
	MissingRules []string `json:"missing_rules"`
	Warnings     []string `json:"warnings"` // why other nodes may decide differently
}

// Packs describes the compressed files with the older records.
type Packs struct {
	Bytes        uint64  `json:"bytes"`
	Reclaimable  uint64  `json:"reclaimable_bytes"` // about how much of them is deleted records
	Unpacked     uint64  `json:"unpacked_bytes"`    // retained records that only the log has
	UnpackedAge  float64 `json:"unpacked_age_seconds"`
	Missing      int     `json:"missing_files"`
	Corrupt      int     `json:"corrupt_files"`
	MissingBytes uint64  `json:"missing_bytes"`     // of the missing and the corrupt files
	Lost         int     `json:"lost_files"`        // no node has an intact copy
	PurgePending bool    `json:"purge_pending"`     // the node's files may have erased records, or those of a deleted topic
	Failure      string  `json:"failure,omitempty"` // why packing fails, if the node leads
}

// Bucket describes the object storage. It is zero without one.
type Bucket struct {
	URL        string `json:"url"`
	Stored     uint64 `json:"stored_bytes"`
	Pending    uint64 `json:"pending_bytes"` // packed, but not uploaded yet
	Evicted    uint64 `json:"evicted_bytes"` // the part of Stored that this node lacks
	BadObjects int    `json:"bad_objects"`   // missing or corrupt
	Conflict   bool   `json:"conflict"`      // the node leads, and another cluster has written to the prefix
	Failure    string `json:"failure,omitempty"`

	RestorePoint    time.Time `json:"restore_point,omitzero"`
	RestorePointAge float64   `json:"restore_point_age_seconds"` // for how long it has lacked changes
}

// Member is one member of gossip.
type Member struct {
	ID       string `json:"id"`
	Role     string `json:"role"`
	State    string `json:"gossip"` // alive, failed or left
	Address  string `json:"address,omitempty"`
	Voter    bool   `json:"voter"` // in the Raft configuration, with a vote
	Draining bool   `json:"draining"`
	Version  string `json:"version,omitempty"`
	// OldID is the id under which this node is still in the Raft configuration, after it has come
	// back with an empty data directory. It cannot join before that id is removed. Empty: there
	// is none.
	OldID string `json:"old_id,omitempty"`
	// DiskLow is true if the member announces that its disk is below the reserve.
	DiskLow bool `json:"disk_low"`
	// GossipAddress is the ip:port at which this node gossips with the member.
	GossipAddress string `json:"gossip_address,omitempty"`
	// Policy is a node's ACL.Policy. It is empty for a proxy, and for a node of a release that announces none.
	Policy string `json:"policy,omitempty"`
}

// Addrs holds the addresses that a node has bound, as host:port. The node writes them to
// addrs.json in its data directory. After a restart, it binds the same ports again if its
// configuration leaves them to the system.
type Addrs struct {
	RPC    string `json:"rpc"`
	Gossip string `json:"gossip"`
	Admin  string `json:"admin"`
}

func (a *Agent) status() Status {
	v := a.replica.View()
	st := a.replica.Stats()
	s := Status{
		ID: a.id, Version: a.deps.Version, ClusterID: v.ClusterID, State: string(v.State), Term: v.Term, LeaderID: v.LeaderID, Unreached: v.Unreached,
		Reasons: append([]string{}, a.NotReady()...), Position: uint64(st.Next), Topics: Topics(a.topics.Summary()), LogBytes: st.LogBytes,
		Damaged: st.Damaged, Repairs: a.replica.WaitsFor(), Scrubbed: st.Scrub.Bytes, Scrubs: st.Scrub.Passes,
		DiskFree: st.DiskFree, DiskLow: st.DiskLow, Format: a.replica.Topics().Format(), Addrs: a.addrs, Members: []Member{},
	}
	p := &st.Packs
	s.Packs = Packs{
		Bytes: uint64(p.Bytes), Reclaimable: uint64(p.Reclaimable), Unpacked: uint64(p.Unpacked), UnpackedAge: p.UnpackedAge.Seconds(),
		Missing: p.Missing, Corrupt: p.Corrupt, MissingBytes: uint64(p.MissingBytes), Lost: p.Loss.Files, PurgePending: p.IsPurging, Failure: p.Failure,
	}
	b := &p.Bucket
	s.Bucket = Bucket{
		URL: b.URL, Stored: uint64(b.Stored), Pending: uint64(b.Pending), Evicted: uint64(b.Evicted), BadObjects: b.BadObjects,
		Conflict: b.IsConflict, Failure: b.Failure, RestorePoint: b.PointAt.UTC(), RestorePointAge: b.PointAge.Seconds(),
	}
	s.Clock = a.replica.ClockStatus()
	s.Warnings = monitor.StorageWarnings(&st)
	s.Lowest, s.Next = a.topics.DefaultOffsets()
	s.Ready = len(s.Reasons) == 0
	if a.registrar != nil {
		s.Member = a.registrar.Member()
	}
	s.ACL = ACL{
		Policy: a.authz.Digest(), ConsumerNames: string(a.authz.ConsumerNames()),
		MissingRules: append([]string{}, a.authz.MissingRules()...), Warnings: append([]string{}, a.drift.Warnings()...),
	}
	for _, m := range monitor.Members(a.gossip.Members(), v.Peers) {
		if m.ID == a.id { // gossip learns of a change a moment later, and a standalone node has no gossip
			m.Policy = s.ACL.Policy
		}
		s.Members = append(s.Members, Member(m))
	}
	return s
}

// NotReady returns the reasons why this node cannot serve. There are none if it can.
func (a *Agent) NotReady() []string { return a.readiness.NotReady() }

// Follow calls f at once, and again whenever NotReady may have changed, until ctx ends. It does not call f if the only
// change is in what a repair or a withheld vote waits for. Only one goroutine at a time may call Follow.
func (a *Agent) Follow(ctx context.Context, f func()) { a.readiness.Follow(ctx, f) }

// ID returns the node's id.
func (a *Agent) ID() string { return a.id }

// Addr returns the host:port that the RPC listener has bound.
func (a *Agent) Addr() string { return a.addrs.RPC }

// GossipAddr returns the host:port that gossip has bound.
func (a *Agent) GossipAddr() string { return a.addrs.Gossip }

// AdminAddr returns the host:port that the admin server has bound.
func (a *Agent) AdminAddr() string { return a.addrs.Admin }

// View returns the cluster as this node sees it.
func (a *Agent) View() replica.View { return a.replica.View() }

// Changes returns a channel that is closed when View changes. Call Changes before View, so that no change is missed.
func (a *Agent) Changes() <-chan struct{} { return a.replica.Changes() }
