package offline

import (
	"errors"
	"io"
	"math"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/pkg/commitlog"
	"github.com/logd-io/logd/pkg/vfs"
	"github.com/logd-io/logd/pkg/vfs/overlay"
)

// StoredIdentity is a node's identity as the replica's log, checkpoints and votes show it. The identity files are
// checked and repaired with it.
type StoredIdentity struct {
	State   bool     // the node was in a cluster
	Cluster string   // uuid of that cluster; "" if unknown
	Servers []string // ids in the newest configuration, in order
	Vote    string   // id of the node that this one voted for last; "": none
}

// ReadIdentity reads the files of the replica in dir, and changes nothing. The replica must not
// be open.
func ReadIdentity(fsys vfs.FS, dir string) (r StoredIdentity, err error) {
	fsys = overlay.New(fsys)
	if exists, err := raftstore.PrepareInspect(fsys, dir); err != nil || !exists {
		return r, err
	}
	store, err := raftstore.InspectNewest(fsys, dir, func(f commitlog.Finding) {
		r.State = r.State || f.Kind == raftstore.FindStable // it may have held a vote
	})
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	r.State = r.State || store.Term > 1 || store.VoteTerm > 0
	r.Vote = store.Vote
	from := uint64(0)
	if c := store.AtOrBefore(math.MaxUint64); c != nil {
		r.State = true
		from = c.Index + 1
		r.setServers(c.Config)
		_ = store.ReadState(c, func(state io.Reader) (err error) { // after an error, the cluster is unknown
			r.Cluster, err = machine.ReadCluster(state)
			return err
		})
	}
	err = store.Log.Frames(from, func(f *commitlog.Frame) error {
		r.State = true
		if f.Damaged {
			return nil
		}
		switch raft.LogType(f.Type) {
		case raft.LogConfiguration:
			if c, err := raftstore.DecodeConfiguration(f.Data); err == nil {
				r.setServers(c)
			}
		case raft.LogCommand:
			if c, err := entry.DecodeControl(f.Data); err == nil && c.Cluster != "" {
				r.Cluster = c.Cluster
			}
		default:
		}
		return nil
	})
	return r, err
}

func (r *StoredIdentity) setServers(c raft.Configuration) {
	r.Servers = nil
	for _, s := range c.Servers {
		r.Servers = append(r.Servers, string(s.ID))
	}
	slices.Sort(r.Servers)
}
