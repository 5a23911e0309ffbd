package duplicate

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/internal/cluster/membership"
	"github.com/logd-io/logd/internal/node/nodedir"
	"github.com/logd-io/logd/internal/replica"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/pkg/vfs"
)

// Config holds what a Detector needs.
type Config struct {
	ID      string
	Began   time.Time // when this process began to open the node
	FS      vfs.FS
	DataDir string
	Book    *nodedir.AddressBook
	Dial    func(ctx context.Context, network, address string) (net.Conn, error)
	Peers   interface {
		Stats(ctx context.Context, id string) (*nodev1.StatsResponse, error)
		StatsAt(ctx context.Context, id, addr string) (*nodev1.StatsResponse, error)
	}
	Replica interface {
		View() replica.View
		Stats() replica.Stats
	}
	Roster interface {
		AliveNodes() []string
		HasOtherVoters(replica.View) bool
	}
	Logger hclog.Logger
}

// Detector compares this process's hold with those of other processes.
type Detector struct {
	Config
	Process string // random; distinguishes this process from others with the same id
	hold    hold
}

// New returns a Detector whose hold is not settled.
func New(cfg Config) *Detector {
	d := &Detector{Config: cfg, Process: rand.Text()}
	d.hold = hold{process: d.Process, measure: d.currentHold}
	return d
}

// Claim settles the hold at once after an ordinary start. Call it before another process can ask for the hold.
func (d *Detector) Claim() {
	if d.isOrdinaryStart() {
		d.hold.settle()
	}
}

// Hold returns this process's hold, for its Stats response.
func (d *Detector) Hold() *nodev1.Hold { return d.hold.report() }

// currentHold returns this process's uptime, term and commit index as a hold. The term and the index stay 0 until the
// node is ready. They also stay 0 on the only voter, which always leads, so its term proves nothing.
func (d *Detector) currentHold() *nodev1.Hold {
	h := &nodev1.Hold{Age: uint32(time.Since(d.Began) / (100 * time.Millisecond))}
	if v := d.Replica.View(); v.Ready && d.Roster.HasOtherVoters(v) {
		st := d.Replica.Stats()
		h.Term = st.Term
		h.Index = st.CommitIndex
	}
	return h
}

// How long this node waits for a process that may have the same id. A connection to a machine
// that is off fails after dialTimeout. A process that has accepted a connection may be slow to
// respond.
const (
	dialTimeout = time.Second
	callTimeout = 5 * time.Second
)

// statsAt returns the stats of the process at addr, the host:port of its RPC listener. It
// returns nil if no process with this node's name responds.
func (d *Detector) statsAt(ctx context.Context, addr string) *nodev1.StatsResponse {
	connecting, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := d.Dial(connecting, "tcp", addr)
	if err == nil {
		err = conn.Close()
	}
	var st *nodev1.StatsResponse
	if err == nil {
		st, err = d.Peers.StatsAt(ctx, d.ID, addr)
	}
	if err != nil {
		d.Logger.Debug("no process responds under this node's name", "at", addr, "err", err)
		return nil
	}
	return st
}

// Ask implements membership.Config.Ask. Gossip has seen this node's id at another address, and Ask finds out
// whether a process there has the stronger hold.
func (d *Detector) Ask(ctx context.Context, c membership.Claim) membership.Answer {
	// A host name may lead to either process, so use the IP address that gossip has.
	host, _, err := net.SplitHostPort(c.Addr)
	if err != nil {
		return membership.NoAnswer
	}
	_, port, err := net.SplitHostPort(c.RPCAddr)
	if err != nil {
		return membership.NoAnswer
	}
	st := d.statsAt(ctx, net.JoinHostPort(host, port))
	isDuplicate := st.GetNodeId() == d.ID && st.GetProcess() != d.Process
	switch {
	case st == nil && !c.Gossips:
		return membership.NoAnswer
	case st == nil, isDuplicate && st.GetHold() == nil:
		// The process cannot be asked, or is too old to report its hold. The other nodes decide.
		if d.isOutvoted(ctx, c) {
			return membership.Stronger
		}
		return membership.Weaker
	}
	return d.compareTo(st)
}

// compareTo compares this process with one that responded under this node's name. Stronger and Weaker describe the other
// process.
func (d *Detector) compareTo(st *nodev1.StatsResponse) membership.Answer {
	switch {
	case st.GetNodeId() != d.ID: // a new node with the same name
		return membership.NoAnswer
	case st.GetProcess() == d.Process:
		// Another address leads to this process, which must not yield to itself.
		return membership.Myself
	case d.hold.hasToYield(st.GetHold(), st.GetProcess()):
		return membership.Stronger
	}
	return membership.Weaker
}

// isOutvoted returns whether more of the other storage nodes know this node's id under the duplicate's address, c.RPCAddr,
// than under this process's address.
func (d *Detector) isOutvoted(ctx context.Context, c membership.Claim) bool {
	own := d.Book.Address(d.ID)
	if c.RPCAddr == own { // one host name leads to both
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	here, there := 0, 0
	nodes := d.Roster.AliveNodes()
	for _, addr := range d.ownAddrsKnownTo(ctx, nodes, len(nodes)) {
		switch addr {
		case own:
			here++
		case c.RPCAddr:
			there++
		}
	}
	// A tie ends neither process. Otherwise both could yield, and the node would be down.
	return there > here
}

// ownAddrsKnownTo asks the nodes at the same time for the RPC address at which they know this node. It
// returns the first responses to arrive, at most maxResponses of them.
func (d *Detector) ownAddrsKnownTo(ctx context.Context, ids []string, maxResponses int) (addrs []string) {
	ctx, cancel := context.WithCancel(ctx)
	responses := make(chan string, len(ids)) // buffered, so that no goroutine blocks
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	for _, id := range ids {
		asking.Go(func() {
			addr := ""
			if st, err := d.Peers.Stats(ctx, id); err == nil && st.GetNodeId() == id {
				for _, p := range st.GetPeers() {
					if p.GetId() == d.ID {
						addr = p.GetRpcAddr()
					}
				}
			}
			responses <- addr
		})
	}
	for range ids {
		if addr := <-responses; addr != "" && len(addrs) < maxResponses {
			addrs = append(addrs, addr)
		}
		if len(addrs) == maxResponses {
			break
		}
	}
	return addrs
}

// How long a process that starts at a new address looks for the process at the old one, which may
// be starting, too. After a conflict, a process looks for longer: its supervisor starts it again
// and again, also while the other process restarts.
const (
	searchTime              = 2 * time.Second
	searchTimeAfterConflict = 30 * time.Second
	searchInterval          = 200 * time.Millisecond
)

// conflictFile names the file that a process writes to its data directory when it ends because of a conflict. The file
// contains the address of the other process. A later start removes it if it finds no stronger process.
const conflictFile = "conflict"

// isOrdinaryStart returns whether this process starts at the node's last address and has had no
// conflict. Then it holds the id from the start, and a copy that starts at the same time does
// not.
func (d *Detector) isOrdinaryStart() bool {
	saved := d.Book.Saved(d.ID)
	return (saved == "" || saved == d.Book.Address(d.ID)) && !d.hasConflict()
}

func (d *Detector) hasConflict() bool {
	_, err := d.FS.Stat(filepath.Join(d.DataDir, conflictFile))
	return err == nil
}

// NoteConflict writes conflictFile if err is a conflict.
func (d *Detector) NoteConflict(err error) {
	var conflict *membership.ConflictError
	if !errors.As(err, &conflict) {
		return
	}
	name := filepath.Join(d.DataDir, conflictFile)
	if err := vfs.WriteFileAtomic(d.FS, name, []byte(conflict.Addr+"\n")); err != nil {
		d.Logger.Warn("cannot save the conflict for the next start", "file", name, "err", err)
	}
}

// Settle looks for another process with this node's id, before this process uses the id. A copy
// of a data directory still knows the node's address, and so do the other nodes. It returns a
// *membership.ConflictError if another process has the stronger hold.
func (d *Detector) Settle(ctx context.Context) error {
	addrs := d.suspectAddrs(ctx)
	wait := time.Duration(0)
	switch {
	case d.hasConflict():
		wait = searchTimeAfterConflict
	case !d.isOrdinaryStart():
		wait = searchTime
	}
	if wait > 0 {
		d.Logger.Info("another process may have this node's id; looking for it first", "node", d.ID, "at", addrs, "for", wait)
	}
	tick := time.NewTicker(searchInterval)
	defer tick.Stop()
	for began := time.Now(); ; {
		if err := d.findConflict(ctx, addrs); err != nil {
			return err
		}
		if time.Since(began) >= wait {
			break
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
	// Settle only after the search. Until then a copy must lose against the process at the node's usual address.
	d.hold.settle()
	if d.hasConflict() {
		name := filepath.Join(d.DataDir, conflictFile)
		if err := d.FS.Remove(name); err != nil {
			d.Logger.Warn("cannot remove the file about the conflict; the next start will look for the other process again", "file", name, "err", err)
		}
	}
	return nil
}

// suspectAddrs returns where another process with this node's id may be, each as the host:port of
// RPC.
func (d *Detector) suspectAddrs(ctx context.Context) (addrs []string) {
	own := d.Book.Address(d.ID)
	saved := d.Book.Saved(d.ID)
	if saved != "" && saved != own {
		addrs = append(addrs, saved)
	}
	if host, _, err := net.SplitHostPort(own); err == nil && !isIP(host) {
		addrs = append(addrs, own) // the host name may lead to another machine
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	others := slices.DeleteFunc(d.Book.IDs(), func(id string) bool { return id == d.ID })
	for _, addr := range d.ownAddrsKnownTo(ctx, others, 1) { // one response is enough: all nodes share the same gossip
		if addr != own && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// findConflict asks all addresses at the same time. It returns a *membership.ConflictError if a process
// there has the stronger hold on this node's id.
func (d *Detector) findConflict(ctx context.Context, addrs []string) (conflict error) {
	results := make(chan error, len(addrs)) // buffered, so that no goroutine blocks
	for _, addr := range addrs {
		go func() {
			st := d.statsAt(ctx, addr)
			if st != nil && d.compareTo(st) == membership.Stronger {
				results <- &membership.ConflictError{ID: d.ID, Addr: addr}
				return
			}
			results <- nil
		}()
	}
	for range addrs {
		if err := <-results; err != nil {
			conflict = err
		}
	}
	return conflict
}

func isIP(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}
