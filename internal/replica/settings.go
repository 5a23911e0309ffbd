package replica

import (
	"math"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/base/defaults"
)

// raftConfig returns the settings every node runs with. Some need explaining:
//
//   - CommitTimeout is how often the library repeats the log's end and the commit index to
//     each follower. raftnet's pusher sends both at once, so the repetition matters
//     only for a follower that refused an entry, or has not got one that the library
//     believes it has. It also gives a follower the recent contact that autopilot
//     requires, however long the heartbeat timeout is.
//   - TrailingLogs and SnapshotThreshold at their largest: Raft never deletes
//     entries and takes no snapshot by itself; the start of the log moves by
//     retention only.
//   - LeaderLeaseTimeout is the most Raft allows, since heartbeats wait for the
//     follower's disk here.
func raftConfig(id string, heartbeat time.Duration, logger hclog.Logger) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(id)
	c.ProtocolVersion = 3
	c.HeartbeatTimeout = heartbeat
	c.ElectionTimeout = heartbeat
	c.LeaderLeaseTimeout = heartbeat
	c.CommitTimeout = 2 * min(heartbeat, defaults.HeartbeatTimeout)
	c.MaxAppendEntries = 64
	c.BatchApplyCh = true
	c.ShutdownOnRemove = true
	c.TrailingLogs = math.MaxUint64
	c.SnapshotThreshold = math.MaxUint64
	c.PreVoteDisabled = false
	c.Logger = logger
	return c
}
