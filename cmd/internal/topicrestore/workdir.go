package topicrestore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/logd-io/logd/internal/base/files"
	"github.com/logd-io/logd/pkg/vfs"
)

// What a work directory holds.
const (
	lockFile     = "lock"
	stateFile    = "restore.json"
	nodeDir      = "node"          // the private node's data and certificates
	replacedFile = "replaced.logd" // the backup of what the restore has deleted. Only the operator removes it
)

// maxStateBytes leaves space for the names of all consumers in a plan.
const maxStateBytes = 256 << 20

// request is the arguments that decide what a restore imports.
type request struct {
	Topic     string `json:"topic"`
	As        string `json:"as,omitempty"`
	Source    string `json:"source"`
	Erasures  string `json:"erasures"`
	RetainAge string `json:"retain_age,omitempty"`
}

func (r request) String() string {
	text := fmt.Sprintf("topic %s from %s, %s", r.Topic, r.Source, r.Erasures)
	if r.As != "" {
		text += ", -as " + r.As
	}
	if r.RetainAge != "" {
		text += ", -retain-age " + r.RetainAge
	}
	return text
}

// state is what a further run needs.
type state struct {
	Request request `json:"request"`
	// Peer is the uuid of the private node's cluster. It also names the link.
	Peer       string `json:"peer"`
	IsImported bool   `json:"imported"`
	Origin     origin `json:"origin"`
	Erased     *tally `json:"erased,omitempty"` // set once all erasures are applied

	// These three are stored just before the link is made.
	Cluster    string `json:"cluster,omitempty"`
	Plan       *Plan  `json:"plan,omitempty"`
	MayReplace bool   `json:"replace,omitempty"`
}

// workDir is a locked work directory.
type workDir struct {
	path  string
	lock  io.Closer
	state state
}

func openWorkDir(path string) (*workDir, error) {
	d := &workDir{path: path}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, fmt.Errorf("-work-dir: %w", err)
	}
	if err := d.checkOwn(); err != nil {
		return nil, err
	}
	var err error
	d.lock, err = vfs.OS{}.Lock(d.file(lockFile))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("another logd topic restore is running in %s; each needs its own -work-dir", path)
	}
	if err != nil {
		return nil, err
	}
	if err := errors.Join(d.load(), d.removePartials()); err != nil {
		return nil, errors.Join(err, d.close())
	}
	return d, nil
}

func (d *workDir) file(name string) string { return filepath.Join(d.path, name) }

// isPartial reports whether a killed run has left the file.
func isPartial(name string) bool {
	isOwn := strings.HasPrefix(name, stateFile+".") || strings.HasPrefix(name, replacedFile+".")
	return isOwn && strings.HasSuffix(name, ".partial")
}

// checkOwn refuses a directory with other people's files, since a restore deletes the folder nodeDir.
func (d *workDir) checkOwn() error {
	names, err := vfs.OS{}.List(d.path)
	if err != nil || slices.Contains(names, stateFile) {
		return err
	}
	for _, name := range names {
		if name != lockFile && name != "lost+found" && !isPartial(name) {
			return fmt.Errorf("-work-dir %s has %q, and belongs to no restore; give a new or empty directory", d.path, name)
		}
	}
	return nil
}

func (d *workDir) removePartials() error {
	names, err := vfs.OS{}.List(d.path)
	for _, name := range names {
		if isPartial(name) {
			err = errors.Join(err, os.Remove(d.file(name)))
		}
	}
	return err
}

func (d *workDir) load() error {
	content, err := files.Read(d.file(stateFile), maxStateBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = files.UnsealJSON(content, &d.state)
	}
	if err != nil {
		return fmt.Errorf("%s: %w; end the restore with -abort, and begin again in another -work-dir", d.file(stateFile), err)
	}
	return nil
}

func (d *workDir) save() error {
	content, err := files.SealJSON(d.state)
	if err != nil {
		return err
	}
	return files.Replace(d.file(stateFile), 0o600, func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	})
}

func (d *workDir) replacedFile() string { return d.file(replacedFile) }

func (d *workDir) hasReplaced() bool {
	_, err := os.Stat(d.replacedFile())
	return err == nil
}

func (d *workDir) removeNode() error { return os.RemoveAll(d.file(nodeDir)) }

func (d *workDir) close() error { return d.lock.Close() }
