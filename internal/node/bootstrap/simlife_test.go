package bootstrap_test

import (
	"context"
	"encoding/json"
	"errors"
	"path"
	"time"

	"github.com/logd-io/logd/internal/node/bootstrap"
	"github.com/logd-io/logd/pkg/vfs"
)

// process is one run of a node. After the process has died, its calls have no effect.
type process struct {
	vfs.FS
	n         *node
	id        string
	stepsLeft int // disk operations until the process dies; < 0: no limit. Guarded by w.mu
	dead      bool
	b         *bootstrap.Bootstrap
	cancel    context.CancelFunc
}

// step counts one change on disk, and returns an error if the process dies before it makes the change.
func (l *process) step() error {
	w := l.n.w
	w.mu.Lock()
	defer w.mu.Unlock()
	if l.stepsLeft == 0 && !w.faultsOff {
		l.die()
	}
	if l.dead {
		return errDead
	}
	l.stepsLeft--
	return nil
}

// die ends the process, and leaves the disk as a kill or a power loss would. w.mu is held.
func (l *process) die() {
	if l.dead {
		return
	}
	l.dead = true
	l.n.proc = nil
	l.cancel()
	if l.n.w.rng.IntN(2) == 0 {
		l.n.disk = l.n.disk.Kill()
	} else {
		l.n.disk = l.n.disk.Crash(l.n.w.rng.Uint64())
	}
	if l.n.w.bug == losesPromise {
		_ = l.n.disk.Remove(path.Join(dir, "promise"))
	}
}

func (l *process) isAlive() bool {
	l.n.w.mu.Lock()
	defer l.n.w.mu.Unlock()
	return !l.dead
}

func (l *process) Create(name string) (vfs.File, error) {
	if err := l.step(); err != nil {
		return nil, err
	}
	f, err := l.FS.Create(name)
	return &file{f, l}, err
}

func (l *process) Rename(from, to string) error {
	if err := l.step(); err != nil {
		return err
	}
	return l.FS.Rename(from, to)
}

func (l *process) Remove(name string) error {
	if err := l.step(); err != nil {
		return err
	}
	return l.FS.Remove(name)
}

func (l *process) SyncDir(dir string) error {
	if err := l.step(); err != nil {
		return err
	}
	return l.FS.SyncDir(dir)
}

type file struct {
	vfs.File
	l *process
}

func (f *file) WriteAt(b []byte, off int64) (int, error) {
	if err := f.l.step(); err != nil {
		return 0, err
	}
	return f.File.WriteAt(b, off)
}

func (f *file) Sync() error {
	if err := f.l.step(); err != nil {
		return err
	}
	return f.File.Sync()
}

// The methods below simulate the replica, which durably stores a bound uuid and a configuration.
func (l *process) read(name string) string {
	data, err := vfs.ReadFile(l.FS, path.Join(dir, name))
	if err != nil {
		return ""
	}
	return string(data)
}

func (l *process) write(name, data string) error {
	return vfs.WriteFileAtomic(l, path.Join(dir, name), []byte(data))
}

func (l *process) HasState() bool           { return l.read("state") != "" }
func (l *process) Bound() string            { return l.read("bound") }
func (l *process) Changes() <-chan struct{} { return l.n.w.changes() }

// Bind, unlike the real one, accepts a second uuid, so that the promises alone must prevent two clusters.
func (l *process) Bind(uuid string) error {
	if l.Bound() == uuid {
		return nil
	}
	return l.write("bound", uuid)
}

func (l *process) Bootstrap(_ context.Context, uuid string, servers []string) error {
	if !l.isAlive() {
		return errDead
	}
	if l.HasState() {
		return errors.New("bootstrap on a node with state")
	}
	if err := l.Bind(uuid); err != nil {
		return err
	}
	l.n.w.mu.Lock()
	l.n.w.recordBootstrap(l.id, uuid, servers) // counts even if the process dies below, since the write may reach the disk
	l.n.w.mu.Unlock()
	state, err := json.Marshal(promise(uuid, servers...))
	if err != nil {
		return err
	}
	return l.write("state", string(state))
}

// Promise simulates the network. A request may be lost, doubled or late, and so may a response.
func (l *process) Promise(ctx context.Context, id string, p bootstrap.Promise) error {
	w := l.n.w
	w.pause(ctx, 300*time.Millisecond)
	if l.isAlive() {
		w.maybeRedeliver(id, p)
	}
	if w.bug == assumesPromise && w.chance(0.3) {
		return nil
	}
	if !l.isAlive() || w.chance(0.3) {
		return errLost
	}
	peer := w.processOf(id)
	if peer == nil {
		return errLost
	}
	err := peer.b.Grant(ctx, p.Cluster, p.Initiator, p.Servers)
	w.pause(ctx, 300*time.Millisecond)
	if !peer.isAlive() || w.chance(0.3) {
		return errLost
	}
	if err != nil {
		return &bootstrap.RefusedError{Peer: id, Err: err}
	}
	return nil
}

// Peers simulates gossip.
func (l *process) Peers() []bootstrap.Peer {
	w := l.n.w
	w.mu.Lock()
	defer w.mu.Unlock()
	var peers []bootstrap.Peer
	for _, n := range w.nodes {
		if n != l.n && n.proc != nil && !w.hidden[[2]string{l.n.name, n.name}] {
			peers = append(peers, bootstrap.Peer{
				ID: n.proc.id, Expect: w.expect, Alive: true, HasState: n.proc.HasState(), Cluster: n.proc.Bound(),
			})
		}
	}
	return peers
}
