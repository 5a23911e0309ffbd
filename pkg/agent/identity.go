package agent

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/logd-io/logd/pkg/bootstrap"
	"github.com/logd-io/logd/pkg/replica/datadir"
	"github.com/logd-io/logd/pkg/replica/identity"
	"github.com/logd-io/logd/pkg/replica/offline"
)

// raftDir returns the replica's directory.
func (a *Agent) raftDir() string { return filepath.Join(a.cfg.DataDir, datadir.Subdir) }

// loadID finds out the id of this node, whose certificate has that name, and repairs the files of its id and its
// cluster's.
func (a *Agent) loadID(name string) error {
	if err := a.loadNodeID(name); err != nil {
		return err
	}
	return a.correctIDs()
}

// correctIDs repairs ids that are corrupt but still well-formed. Their files have no checksum, so it compares them with
// the log and the promise, which do.
func (a *Agent) correctIDs() error {
	known, _ := offline.ReadIdentity(a.deps.FS, a.raftDir()) // opening the replica reports a log that cannot be read
	promise, name := a.storedPromise(), identity.NameOf(a.id)
	trusted := slices.Concat(known.Servers, promise.Servers)
	// A node that is still catching up is not in its own log, so two files that agree count too.
	last, _ := datadir.ReadAddrs(a.deps.FS, filepath.Join(a.cfg.DataDir, addrsFile))
	if book, _ := datadir.ReadPeers(a.deps.FS, filepath.Join(a.cfg.DataDir, peersFile)); last.ID != a.id && book[last.ID] != "" {
		trusted = append(trusted, last.ID)
	}
	var suffixes []string
	for _, id := range trusted {
		if identity.NameOf(id) == name {
			suffixes = append(suffixes, identity.SuffixOf(id))
		}
	}
	if id := name + "." + identity.Correct(identity.SuffixOf(a.id), suffixes...); id != a.id {
		if err := a.restoreNodeID(id, fmt.Errorf("it said %s", a.id)); err != nil {
			return err
		}
	}
	bound, _ := datadir.LoadClusterID(a.deps.FS, a.raftDir()) // repairClusterID handles the errors
	if uuid := identity.Correct(bound, known.Cluster, promise.Cluster); uuid != bound {
		return a.restoreClusterID(uuid, fmt.Errorf("it said %s", bound))
	}
	return nil
}

// loadNodeID sets a.id. If node-id is malformed, or missing while the log exists, it restores it from other files.
func (a *Agent) loadNodeID(name string) (err error) {
	file := filepath.Join(a.cfg.DataDir, datadir.NodeIDFile)
	_, err = a.deps.FS.Stat(file)
	missing := errors.Is(err, fs.ErrNotExist)
	if !missing {
		a.id, err = datadir.LoadNodeID(a.deps.FS, a.cfg.DataDir, name)
		if unreadable := (*datadir.UnreadableError)(nil); !errors.As(err, &unreadable) {
			return err
		}
	} else {
		err = fmt.Errorf("%s is gone", file)
	}
	known, recallErr := offline.ReadIdentity(a.deps.FS, a.raftDir())
	if recallErr != nil {
		return errors.Join(err, recallErr)
	}
	if missing && !known.State { // a new node, also after 'logd bootstrap forget'
		a.id, err = datadir.LoadNodeID(a.deps.FS, a.cfg.DataDir, name)
		return err
	}
	id, candidates := a.inferID(name, known)
	if id == "" {
		hint := ""
		if len(candidates) > 0 {
			hint = fmt.Sprintf(" It may be one of %s.", strings.Join(candidates, ", "))
		}
		return fmt.Errorf("%w, and no other file gives this node's id for certain.%s "+
			"'logd members' on another node shows it: write its last 8 characters to %s. Or remove all of data_dir to make this a new node", err, hint, file)
	}
	return a.restoreNodeID(id, err)
}

func (a *Agent) restoreNodeID(id string, cause error) error {
	if err := datadir.WriteNodeID(a.deps.FS, a.cfg.DataDir, id); err != nil {
		return err
	}
	a.logger.Warn("this node's id was damaged or missing, and has been restored from other files",
		"node", id, "file", filepath.Join(a.cfg.DataDir, datadir.NodeIDFile), "err", cause)
	a.id = id
	return nil
}

// inferID returns the id that the other files in data_dir give this node. If they do not agree
// on one, it returns "" and all candidates with that name. The configuration in the log is not
// enough: a node that replaces one with the same name finds the old id there first.
func (a *Agent) inferID(name string, known offline.StoredIdentity) (id string, candidates []string) {
	add := func(id string) {
		if identity.NameOf(id) == name && !slices.Contains(candidates, id) {
			candidates = append(candidates, id)
		}
	}
	if last, err := datadir.ReadAddrs(a.deps.FS, filepath.Join(a.cfg.DataDir, addrsFile)); err == nil && identity.NameOf(last.ID) == name {
		return last.ID, nil
	}
	for _, id := range a.storedPromise().Servers {
		add(id)
	}
	if len(candidates) == 1 { // a promise always has the id of the node that made it
		return candidates[0], nil
	}
	if book, err := datadir.ReadPeers(a.deps.FS, filepath.Join(a.cfg.DataDir, peersFile)); err == nil { // it includes this node
		for id := range book {
			add(id)
		}
	}
	add(known.Vote)
	if len(candidates) == 1 {
		return candidates[0], nil
	}
	for _, id := range known.Servers {
		add(id)
	}
	slices.Sort(candidates)
	return "", candidates
}

// repairClusterID restores cluster-id from other files if it is damaged, or missing while the log
// exists.
func (a *Agent) repairClusterID() error {
	dir := a.raftDir()
	uuid, err := datadir.LoadClusterID(a.deps.FS, dir)
	unreadable := (*datadir.UnreadableError)(nil)
	if uuid != "" || err != nil && !errors.As(err, &unreadable) {
		return err
	}
	known, recallErr := offline.ReadIdentity(a.deps.FS, dir)
	if recallErr != nil {
		return errors.Join(err, recallErr)
	}
	if err == nil {
		if !known.State { // this node was never in a cluster
			return nil
		}
		err = errors.New("cluster-id is gone")
	}
	uuid = known.Cluster
	if uuid == "" {
		uuid = a.promisedCluster(known)
	}
	file := filepath.Join(dir, "cluster-id")
	if uuid == "" {
		return fmt.Errorf("%w, and no other file gives the uuid of this node's cluster. 'logd members -format json' on another node "+
			"shows it as cluster_id: write it to %s. Or remove all of data_dir to make this a new node", err, file)
	}
	return a.restoreClusterID(uuid, err)
}

func (a *Agent) restoreClusterID(uuid string, cause error) error {
	if err := datadir.WriteClusterID(a.deps.FS, a.raftDir(), uuid); err != nil {
		return err
	}
	a.logger.Warn("the uuid of this node's cluster was damaged or missing, and has been restored from other files",
		"node", a.id, "cluster", uuid, "file", filepath.Join(a.raftDir(), datadir.ClusterIDFile), "err", cause)
	return nil
}

// promisedCluster returns the cluster of this node's promise. It returns "" if there is none, or if
// the log belongs to another cluster.
func (a *Agent) promisedCluster(known offline.StoredIdentity) string {
	p := a.storedPromise()
	if !slices.Contains(p.Servers, a.id) || known.Servers != nil && !slices.Equal(known.Servers, p.Servers) {
		return ""
	}
	return p.Cluster
}

// storedPromise returns this node's promise, or the zero Promise if there is none that can be read.
func (a *Agent) storedPromise() (p bootstrap.Promise) {
	if store, err := bootstrap.Open(a.deps.FS, a.cfg.DataDir); err == nil {
		p, _ = store.Promised()
	}
	return p
}
