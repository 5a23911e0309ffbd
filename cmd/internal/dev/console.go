package dev

import (
	"context"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"golang.org/x/term"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/consensus/election"
	"github.com/logd-io/logd/pkg/devcluster"
)

// openKeyboard returns the keys that are pressed on a terminal. Without a terminal, keys is nil.
func openKeyboard(env cli.Env) (keys <-chan byte, restore func(), err error) {
	stdin, ok := env.Stdin.(*os.File)
	if !env.IsOnScreen() || !ok {
		return nil, func() {}, nil
	}
	fd := int(stdin.Fd())
	state, err := term.MakeRaw(fd)
	if err != nil {
		return nil, nil, fmt.Errorf("terminal: %w", err)
	}
	return readKeys(stdin), func() { _ = term.Restore(fd, state) }, nil
}

// readKeys starts a goroutine that sends each byte of r to the returned channel until the input ends. The caller does
// not wait for the goroutine, since a read from a terminal cannot be interrupted; it ends with the process.
func readKeys(r io.Reader) <-chan byte {
	keys := make(chan byte) // unbuffered: a key is read after the one before it was handled
	go func() {
		defer close(keys)
		b := make([]byte, 1)
		for {
			n, err := r.Read(b)
			if n == 1 {
				keys <- b[0]
			}
			if err != nil {
				return
			}
		}
	}()
	return keys
}

const keysHelp = "k kill the leader   r revive and reconnect   p partition the leader   q quit"

// Console handles key presses: it kills, partitions and revives nodes of the cluster.
type Console struct {
	Out     io.Writer
	Cluster *devcluster.Cluster
}

const (
	ctrlC = 3
	ctrlD = 4
)

// Run blocks until q is pressed or ctx ends. Without keys it waits for ctx.
func (d *Console) Run(ctx context.Context, keys <-chan byte) error {
	if keys != nil {
		fmt.Fprintln(d.Out, keysHelp)
	}
	ctx, cancel := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	defer watchers.Wait()
	defer cancel()
	var elected chan *devcluster.Node // nil unless a key has removed the leader, and no successor is known yet
	watchElection := func() {
		if elected != nil {
			return
		}
		result := make(chan *devcluster.Node, 1) // 1: Run may end without reading it
		elected = result
		watchers.Go(func() {
			if leader, err := d.Cluster.WaitLeader(ctx); err == nil {
				result <- leader
			}
		})
	}
	for {
		select {
		case leader := <-elected:
			elected = nil
			fmt.Fprintf(d.Out, "==> %s leads now\n", leader.Name)
		case key, ok := <-keys:
			if !ok {
				keys = nil // the terminal is gone; a signal will follow
				continue
			}
			switch key {
			case 'k':
				d.kill()
				watchElection()
			case 'r':
				d.revive()
			case 'p':
				d.partition()
				watchElection()
			case 'q', ctrlC, ctrlD:
				return nil
			default:
				fmt.Fprintln(d.Out, keysHelp)
			}
		case err := <-d.Cluster.Failed():
			fmt.Fprintf(d.Out, "==> %v\n", err)
		case <-ctx.Done():
			return nil
		}
	}
}

func (d *Console) kill() {
	leader := d.Cluster.Leader()
	if leader == nil {
		fmt.Fprintln(d.Out, "==> There is no leader to kill: press r to revive the nodes")
		return
	}
	if err := leader.Kill(); err != nil {
		fmt.Fprintf(d.Out, "==> Killing %s: %v\n", leader.Name, err)
		return
	}
	fmt.Fprintf(d.Out, "==> Killed %s, which led; %s\n", leader.Name, d.quorumStatus())
}

func (d *Console) partition() {
	leader := d.Cluster.Leader()
	if leader == nil {
		fmt.Fprintln(d.Out, "==> There is no leader to cut off: press r to reconnect the nodes")
		return
	}
	leader.Partition()
	fmt.Fprintf(d.Out, "==> Cut %s, which led, off from the others; %s\n", leader.Name, d.quorumStatus())
}

func (d *Console) revive() {
	for _, n := range d.Cluster.Nodes() {
		if n.Partitioned() {
			n.Heal()
			fmt.Fprintf(d.Out, "==> Reconnected %s\n", n.Name)
		}
		if n.Running() {
			continue
		}
		if err := n.Revive(); err != nil {
			fmt.Fprintf(d.Out, "==> Reviving %s: %v\n", n.Name, err)
			continue
		}
		fmt.Fprintf(d.Out, "==> Revived %s\n", n.Name)
	}
	fmt.Fprintf(d.Out, "==> %s\n", d.quorumStatus())
}

// quorumStatus returns a text that says how many nodes are running and connected, and whether they are a majority.
func (d *Console) quorumStatus() string {
	var up []string
	for _, n := range d.Cluster.Nodes() {
		if n.Running() && !n.Partitioned() {
			up = append(up, n.Name)
		}
	}
	text := fmt.Sprintf("%d of %d nodes are up", len(up), len(d.Cluster.Nodes()))
	if len(up) < election.Quorum(len(d.Cluster.Nodes())) {
		return text + ", which is not a majority: produces are held, then fail"
	}
	return text + " (" + strings.Join(up, ", ") + ")"
}
