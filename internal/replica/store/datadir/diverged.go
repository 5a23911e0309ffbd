package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/logd-io/logd/pkg/vfs"
)

// DivergedFile exists in a data directory whose state cannot be trusted any more.
const DivergedFile = "diverged"

// DivergenceError reports that this node's state machine differs from the others'. Run returns it inside a
// FatalError, and from then on Open refuses the data directory with it.
type DivergenceError struct {
	Node     string `json:"node"`
	Index    uint64 `json:"index"`    // announced entry at which states were compared
	Own      uint64 `json:"own"`      // fingerprint of this node's state there
	Majority uint64 `json:"majority"` // fingerprint of the majority's state; 0 if there is no majority
	Votes    int    `json:"votes"`    // voters with that state; 0: no state has a majority, and every node stops
	Voters   int    `json:"voters"`
	// Lost is set if the leader has different entries in place of entries that this node has committed. They have the
	// indexes Lost to Index. Lost is 0 if the error comes from a comparison of states.
	Lost uint64 `json:"lost,omitempty"`
	Path string `json:"-"` // the path of the file, when Open found it
}

func (e *DivergenceError) Error() string {
	if e.Lost != 0 {
		at := ""
		if e.Path != "" {
			at = e.Path + " says: "
		}
		return fmt.Sprintf("%sthe cluster has lost records: node %s has the committed entries %d to %d, and the leader has others in their place; "+
			"this node keeps them and does not start on this data again; 'logd inspect dump -entries %d-%d -records' shows them; "+
			"produce the missing records again, then remove node %s from the cluster (logd operator raft remove-peer), move its data aside, and start it with an empty data_dir",
			at, e.Node, e.Lost, e.Index, e.Lost, e.Index, e.Node)
	}
	what := fmt.Sprintf("the state of node %s at entry %d (%016x) differs from that of %d of %d voters (%016x)",
		e.Node, e.Index, e.Own, e.Votes, e.Voters, e.Majority)
	if e.Votes == 0 {
		what = fmt.Sprintf("no majority of %d voters agrees about the state at entry %d (node %s: %016x), so every node stops",
			e.Voters, e.Index, e.Node, e.Own)
	}
	switch {
	case e.Path == "":
		return what
	case e.Votes == 0:
		return fmt.Sprintf("%s says: %s; compare the nodes (logd inspect), delete that file on the nodes whose state is correct, "+
			"move the others' data aside, and let them start with an empty data_dir as new nodes", e.Path, what)
	}
	return fmt.Sprintf("%s says: %s; this data is not used again: remove node %s from the cluster "+
		"(logd operator raft remove-peer), move its data aside, and start it with an empty data_dir, as a new node", e.Path, what, e.Node)
}

// Save writes the file that declares dir diverged. Only CheckDiverged reads it.
func (e *DivergenceError) Save(fsys vfs.FS, dir string) error {
	b, err := json.Marshal(e)
	if err != nil {
		return err
	}
	if err := vfs.WriteFileAtomic(fsys, path.Join(dir, DivergedFile), append(b, '\n')); err != nil {
		return fmt.Errorf("write %s: %w", DivergedFile, err)
	}
	return nil
}

// CheckDiverged returns an error if dir has the file that Save writes. An unreadable file counts too.
func CheckDiverged(fsys vfs.FS, dir string) error {
	name := path.Join(dir, DivergedFile)
	b, err := vfs.ReadFile(fsys, name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("read %s: %w", name, err)
	}
	e := &DivergenceError{}
	if err := json.Unmarshal(b, e); err != nil {
		return fmt.Errorf("%s marks this data as diverged, and is itself corrupt: %w; this data is not used again: remove this node from the cluster "+
			"(logd operator raft remove-peer), move its data aside, and start it with an empty data_dir, as a new node", name, err)
	}
	e.Path = name
	return e
}
