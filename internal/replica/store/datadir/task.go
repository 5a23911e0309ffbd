package datadir

import (
	"fmt"
	"path"

	"github.com/logd-io/logd/pkg/vfs"
)

const (
	TaskFile     = "unfinished"
	RestoredFile = "restored" // the Task of a finished restore
)

// The kinds of Task. Each prepares a directory for a node, and leaves it unusable until the task has
// finished.
const (
	TaskRebuild = "recover" // the stored value is the name of the command
	TaskImport  = "import"
	TaskRestore = "restore"
)

// Task describes a command's work on a directory. It is stored in the file "unfinished" (see seal) from
// before the first change until after the last.
type Task struct {
	Kind    string `json:"kind"`
	Cluster string `json:"cluster"`          // uuid of the node's new cluster
	Former  string `json:"former,omitempty"` // uuid of the cluster that the data comes from
	NodeID  string `json:"node_id"`
	Index   uint64 `json:"index,omitempty"` // TaskRebuild only: index of the first entry that the rebuild adds
	Term    uint64 `json:"term,omitempty"`  // TaskRebuild only: term of the added entries

	Source string   `json:"source,omitempty"` // TaskRestore only: URL of the bucket
	Tokens []string `json:"tokens,omitempty"` // TaskRestore only: of the heads with which it may have completed a copy
}

// UnfinishedError refuses a directory in which a task was begun.
type UnfinishedError struct {
	Dir  string
	Kind string
}

func (e *UnfinishedError) Error() string {
	switch e.Kind {
	case TaskRestore:
		return fmt.Sprintf("%s: a restore into it was not finished; run logd restore again", e.Dir)
	case TaskImport:
		return fmt.Sprintf("%s: an import into it was not finished; move the directory aside and import again", e.Dir)
	}
	return fmt.Sprintf("%s: a rebuild of it was not finished; run logd recover again", e.Dir)
}

// ReadTask reads the task in dir; nil when there is none.
func ReadTask(fsys vfs.FS, dir string) (*Task, error) {
	return readSealed[Task](fsys, dir, TaskFile)
}

// Begin makes a task durable.
func (t *Task) Begin(fsys vfs.FS, dir string) error {
	if err := writeSealed(fsys, dir, TaskFile, t); err != nil {
		return fmt.Errorf("record the start of the task: %w", err)
	}
	return nil
}

// End removes the task durably, so that a node may start in the directory.
func (t *Task) End(fsys vfs.FS, dir string) error {
	if err := removeSmall(fsys, dir, TaskFile); err != nil {
		return fmt.Errorf("record the end of the task: %w", err)
	}
	return nil
}

// EndRestore is End for a restore. It keeps the task as RestoredFile, in the same atomic step.
func EndRestore(fsys vfs.FS, dir string) error {
	err := fsys.Rename(path.Join(dir, TaskFile), path.Join(dir, RestoredFile))
	if err == nil {
		err = fsys.SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("record the end of the restore: %w", err)
	}
	return nil
}

// ReadRestored reads the task of the restore that has made dir; nil when there is none.
func ReadRestored(fsys vfs.FS, dir string) (*Task, error) {
	return readSealed[Task](fsys, dir, RestoredFile)
}

// CheckFinished returns an *UnfinishedError if a task was begun in dir and not finished. No node may
// start there then.
func CheckFinished(fsys vfs.FS, dir string) error {
	switch t, err := ReadTask(fsys, dir); {
	case err != nil:
		return fmt.Errorf("open %s: a rebuild of it or an import into it was not finished: run logd recover again, or move the directory aside and import again: %w", dir, err)
	case t != nil:
		return &UnfinishedError{Dir: dir, Kind: t.Kind}
	}
	return nil
}
