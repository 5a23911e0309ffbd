package agent

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"time"

	nodev1 "github.com/logd-io/logd/pkg/api/node/v1"
	"github.com/logd-io/logd/pkg/membership"
	"github.com/logd-io/logd/pkg/replica/identity"
	"github.com/logd-io/logd/pkg/vfs"
)

// Two processes have the same node id if a data directory was copied, or if a node has moved and
// its old process still runs. Two votes under one id can lose records, so one of the processes
// ends: the one with the weaker hold on the id. Both compare the same two holds. A hold never
// becomes weaker, and it does not change once its process has yielded. So the two processes
// cannot both find that they are the weaker one.

// hold is the strength of one process's claim to its node's id. It is safe for concurrent use.
type hold struct {
	process string              // distinguishes this process from the other one
	measure func() *nodev1.Hold // returns the current hold, with Settled unset

	mu      sync.Mutex
	current *nodev1.Hold // the value is immutable; guarded by mu
	settled bool         // as in nodev1.Hold; guarded by mu
	yielded bool         // this process gives way to another one; guarded by mu
}

// report returns the hold, for another process to compare with.
func (h *hold) report() *nodev1.Hold {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.renew()
}

// renew updates and returns the hold. The caller holds mu.
func (h *hold) renew() *nodev1.Hold {
	if h.yielded {
		return h.current
	}
	next := h.measure()
	next.Settled = h.settled
	if old := h.current; cmp.Or(cmp.Compare(old.GetTerm(), next.GetTerm()), cmp.Compare(old.GetIndex(), next.GetIndex())) > 0 {
		next.Term, next.Index = old.GetTerm(), old.GetIndex()
	}
	h.current = next
	return next
}

// settle notes that no other process was found at the addresses where this node was known.
func (h *hold) settle() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.settled = true
}

// hasToYield returns whether this process has to end because the other one has the stronger hold.
// Once it is true, it stays true.
func (h *hold) hasToYield(other *nodev1.Hold, process string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if own := h.renew(); isStronger(other, own, h.process, process) {
		h.yielded = true
	}
	return h.yielded
}

// isStronger returns whether other is the stronger hold. If the holds are equal, the ids of the
// processes decide.
func isStronger(other, own *nodev1.Hold, ownProcess, otherProcess string) bool {
	return cmp.Or(
		cmp.Compare(other.GetTerm(), own.GetTerm()), cmp.Compare(other.GetIndex(), own.GetIndex()),
		cmp.Compare(boolToInt(other.GetSettled()), boolToInt(own.GetSettled())), cmp.Compare(other.GetAge(), own.GetAge()),
		cmp.Compare(ownProcess, otherProcess),
	) > 0
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// currentHold returns this process's uptime, term and commit index as a hold. The term and the index stay 0 until the
// node is ready. They also stay 0 on the only voter, which always leads, so its term proves nothing.
func (a *Agent) currentHold() *nodev1.Hold {
	h := &nodev1.Hold{Age: uint32(time.Since(a.began) / (100 * time.Millisecond))}
	if v := a.replica.View(); v.Ready && a.hasOtherVoters(v) {
		st := a.replica.Stats()
		h.Term, h.Index = st.Term, st.CommitIndex
	}
	return h
}

// How long this node waits for a process that may have the same id. A connection to a machine
// that is off fails after rivalDialTimeout. A process that has accepted a connection may be slow to
// answer.
const (
	rivalDialTimeout = time.Second
	rivalCallTimeout = 5 * time.Second
)

// rivalStats returns the stats of the process at addr, the host:port of its RPC listener. It
// returns nil if no process with this node's name answers.
func (a *Agent) rivalStats(ctx context.Context, addr string) *nodev1.StatsResponse {
	connecting, cancel := context.WithTimeout(ctx, rivalDialTimeout)
	defer cancel()
	conn, err := a.names.DialContext(connecting, "tcp", addr)
	if err == nil {
		err = conn.Close()
	}
	var st *nodev1.StatsResponse
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, rivalCallTimeout)
		defer cancel()
		err = a.call(ctx, addr, identity.NameOf(a.id), func(ctx context.Context, c nodev1.NodeClient) (err error) {
			st, err = c.Stats(ctx, &nodev1.StatsRequest{})
			return err
		})
	}
	if err != nil {
		a.logger.Debug("no process answers under this node's name", "at", addr, "err", err)
		return nil
	}
	return st
}

// askRival implements membership.Config.Ask. Gossip has seen this node's id at another address, and askRival finds out
// whether a process there has the stronger hold.
func (a *Agent) askRival(ctx context.Context, c membership.Claim) membership.Answer {
	// A host name may lead to either process, so use the IP address that gossip has.
	host, _, err := net.SplitHostPort(c.Addr)
	if err != nil {
		return membership.NoAnswer
	}
	_, port, err := net.SplitHostPort(c.RPCAddr)
	if err != nil {
		return membership.NoAnswer
	}
	st := a.rivalStats(ctx, net.JoinHostPort(host, port))
	switch {
	case st == nil && !c.Gossips:
		return membership.NoAnswer
	case st == nil || st.GetNodeId() == a.id && st.GetProcess() != a.processID && st.GetHold() == nil:
		// The process cannot be asked, or is too old to report its hold. The other nodes decide.
		if a.isOutvoted(ctx, c) {
			return membership.Stronger
		}
		return membership.Weaker
	}
	return a.compareTo(st)
}

// compareTo compares this process with one that answered under this node's name. Stronger and Weaker describe the other
// process.
func (a *Agent) compareTo(st *nodev1.StatsResponse) membership.Answer {
	switch {
	case st.GetNodeId() != a.id: // a new node with the same name
		return membership.NoAnswer
	case st.GetProcess() == a.processID:
		return membership.Myself
	case a.hold.hasToYield(st.GetHold(), st.GetProcess()):
		return membership.Stronger
	}
	return membership.Weaker
}

// isOutvoted returns whether more of the other storage nodes know this node's id under the rival's address, c.RPCAddr,
// than under this process's address.
func (a *Agent) isOutvoted(ctx context.Context, c membership.Claim) bool {
	own := a.address(a.id)
	if c.RPCAddr == own { // one host name leads to both
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, rivalCallTimeout)
	defer cancel()
	here, there := 0, 0
	nodes := a.aliveNodes()
	for _, addr := range a.ownAddrsKnownTo(ctx, nodes, len(nodes)) {
		switch addr {
		case own:
			here++
		case c.RPCAddr:
			there++
		}
	}
	return there > here
}

// aliveNodes returns the ids of the other storage nodes that gossip sees alive.
func (a *Agent) aliveNodes() (ids []string) {
	for _, m := range a.gossip.Members() {
		if m.ID != a.id && m.Role == membership.RoleStorage && m.State == membership.Alive {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// ownAddrsKnownTo asks the nodes at the same time for the RPC address at which they know this node. It
// returns the first answers to arrive, at most maxAnswers of them.
func (a *Agent) ownAddrsKnownTo(ctx context.Context, ids []string, maxAnswers int) (addrs []string) {
	ctx, cancel := context.WithCancel(ctx)
	answers := make(chan string, len(ids)) // room for all: no goroutine blocks
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	for _, id := range ids {
		asking.Go(func() {
			addr := ""
			if st, err := a.stats(ctx, id); err == nil && st.GetNodeId() == id {
				for _, p := range st.GetPeers() {
					if p.GetId() == a.id {
						addr = p.GetRpcAddr()
					}
				}
			}
			answers <- addr
		})
	}
	for range ids {
		if addr := <-answers; addr != "" && len(addrs) < maxAnswers {
			addrs = append(addrs, addr)
		}
		if len(addrs) == maxAnswers {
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
func (a *Agent) isOrdinaryStart() bool {
	saved := a.book.address(a.id)
	return (saved == "" || saved == a.address(a.id)) && !a.hasConflict()
}

func (a *Agent) hasConflict() bool {
	_, err := a.deps.FS.Stat(filepath.Join(a.cfg.DataDir, conflictFile))
	return err == nil
}

// noteConflict writes conflictFile if err is a conflict.
func (a *Agent) noteConflict(err error) {
	var conflict *membership.ConflictError
	if !errors.As(err, &conflict) {
		return
	}
	name := filepath.Join(a.cfg.DataDir, conflictFile)
	if err := vfs.WriteFileAtomic(a.deps.FS, name, []byte(conflict.Addr+"\n")); err != nil {
		a.logger.Warn("cannot save the conflict for the next start", "file", name, "err", err)
	}
}

// settle looks for another process with this node's id, before this process uses the id. A copy
// of a data directory still knows the node's address, and so do the other nodes. It returns a
// *membership.ConflictError if another process has the stronger hold.
func (a *Agent) settle(ctx context.Context) error {
	addrs, wait := a.rivalAddrs(ctx), time.Duration(0)
	switch {
	case a.hasConflict():
		wait = searchTimeAfterConflict
	case !a.isOrdinaryStart():
		wait = searchTime
	}
	if wait > 0 {
		a.logger.Info("another process may have this node's id; looking for it first", "node", a.id, "at", addrs, "for", wait)
	}
	tick := time.NewTicker(searchInterval)
	defer tick.Stop()
	for began := time.Now(); ; {
		if err := a.findConflict(ctx, addrs); err != nil {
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
	a.hold.settle()
	if a.hasConflict() {
		name := filepath.Join(a.cfg.DataDir, conflictFile)
		if err := a.deps.FS.Remove(name); err != nil {
			a.logger.Warn("cannot remove the file about the conflict; the next start will look for the other process again", "file", name, "err", err)
		}
	}
	return nil
}

// rivalAddrs returns where another process with this node's id may be, each as the host:port of
// RPC.
func (a *Agent) rivalAddrs(ctx context.Context) (addrs []string) {
	own, saved := a.address(a.id), a.book.address(a.id)
	if saved != "" && saved != own {
		addrs = append(addrs, saved)
	}
	if host, _, err := net.SplitHostPort(own); err == nil && !isIP(host) {
		addrs = append(addrs, own) // the host name may lead to another machine
	}
	ctx, cancel := context.WithTimeout(ctx, rivalDialTimeout)
	defer cancel()
	for _, addr := range a.ownAddrsKnownTo(ctx, a.book.others(a.id), 1) { // one answer is enough: all nodes share the same gossip
		if addr != own && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// findConflict asks all addresses at the same time. It returns a *membership.ConflictError if a process
// there has the stronger hold on this node's id.
func (a *Agent) findConflict(ctx context.Context, addrs []string) (conflict error) {
	results := make(chan error, len(addrs)) // room for all: no goroutine blocks
	for _, addr := range addrs {
		go func() {
			st := a.rivalStats(ctx, addr)
			if st != nil && st.GetHold() == nil { // an older version reports no hold, and counts as settled and oldest
				st.Hold = &nodev1.Hold{Settled: true, Age: math.MaxUint32}
			}
			if st != nil && a.compareTo(st) == membership.Stronger {
				results <- &membership.ConflictError{ID: a.id, Addr: addr}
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
