package offline

import (
	"errors"
	"fmt"

	"github.com/logd-io/logd/internal/replica/consensus/raftstore"
	"github.com/logd-io/logd/internal/replica/state/identity"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/pkg/vfs/overlay"
)

// ErrInCluster refuses to unbind a node that was in a cluster.
var ErrInCluster = errors.New("node already has raft state")

// Unbind turns a node that is bound to a cluster that never formed into a new, unbound node. It removes the node's id
// before the cluster's, so that the old node id never appears without the binding that it promised to keep. Unbind may
// be interrupted and repeated. It returns ErrInCluster if the node was in a cluster, and an *identity.MismatchError if
// the node is bound to a different cluster.
func (o *Node) Unbind(cluster string) error {
	if o.Cluster != "" && o.Cluster != cluster {
		return &identity.MismatchError{Bound: o.Cluster, Got: cluster}
	}
	if o.Task != nil {
		return &datadir.UnfinishedError{Dir: o.dir, Kind: o.Task.Kind}
	}
	hasState := false
	err := o.open(overlay.New(o.fs), func(s *raftstore.Store) error {
		hasState = s.HasState()
		return nil
	})
	switch {
	case err != nil:
		return fmt.Errorf("cannot tell whether this node has state: %w", err)
	case len(o.findings) > 0:
		// A corrupt file may have had a vote or an entry.
		return fmt.Errorf("cannot tell whether this node has state: %s: %s", o.findings[0].Path, o.findings[0].What)
	case hasState:
		return ErrInCluster
	}
	if err := datadir.RemoveNodeID(o.fs, o.home); err != nil {
		return err
	}
	return datadir.RemoveClusterID(o.fs, o.dir)
}
