package packer

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/logd-io/logd/internal/base/observe/loglimit"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/replica/store/bucket"
)

// emptyLogGate refuses a cluster's first record while the bucket has a restore point that the cluster has not written,
// or cannot be read (B6). A cluster that has lost its disks would otherwise start again at offset 0, and reuse the offsets of the records
// in its backup. The zero value is closed.
type emptyLogGate struct {
	mu        sync.Mutex // guards the rest
	isDecided bool
	refusal   string
	changed   wait.Signal
}

// decide closes the gate with a refusal, or opens it if refusal is empty. It reports whether the refusal has changed.
func (g *emptyLogGate) decide(refusal string) (isNew bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	isNew = refusal != g.refusal
	g.isDecided = true
	g.refusal = refusal
	g.changed.Fire()
	return isNew
}

func (p *Packer) isLogEmpty() bool { return p.Catalog.NextPosition() == 0 }

// EmptyLogRefusal returns why the cluster must not accept its first record, or "". isPending says that the node has yet to judge its bucket.
func (p *Packer) EmptyLogRefusal() (why string, isPending bool) {
	if p.Bucket.Store == nil || !p.isLogEmpty() {
		return "", false
	}
	p.gate.mu.Lock()
	defer p.gate.mu.Unlock()
	if !p.gate.isDecided {
		return "the log is empty, so this node first looks for a restore point in " + p.Bucket.Store.URL() + "; if that lasts, run logd bucket check", true
	}
	return p.gate.refusal, false
}

// EmptyLogChanges returns a channel that is closed when the node has judged its bucket again.
func (p *Packer) EmptyLogChanges() <-chan struct{} {
	p.gate.mu.Lock()
	defer p.gate.mu.Unlock()
	return p.gate.changed.Next()
}

// guardEmptyLog returns once the cluster has a record, or may accept one.
func (p *Packer) guardEmptyLog(ctx context.Context) {
	var repeats loglimit.Repeats
	pauses := wait.Backoff{Min: tickInterval / 4, Max: 5 * tickInterval}
	for p.isLogEmpty() {
		head, hasPoint, err := findPoint(ctx, p.Bucket.Store)
		if err == nil {
			if !hasPoint || !p.isForeign(ctx, &head) {
				break
			}
			refusal := p.explainForeign(&head)
			isNew := p.gate.decide(refusal)
			if isNew {
				p.Logger.Error(refusal)
			}
		} else if ctx.Err() == nil && p.isLogEmpty() && repeats.Allow("unreadable") {
			p.Logger.Warn("the log is empty, and the bucket cannot be read. This node waits, since the bucket may have the records of lost disks",
				"bucket", p.Bucket.Store.URL(), "err", err)
		}
		if wait.Sleep(ctx, pauses.Next()) != nil {
			return
		}
	}
	if ctx.Err() == nil { // otherwise isForeign may have ended without a result
		p.gate.decide("")
	}
}

// findPoint reports whether the prefix has a restore point. A point can be restored without a head, so the returned
// head may be zero although hasPoint is true.
func findPoint(ctx context.Context, s bucket.Store) (_ bucket.Head, hasPoint bool, _ error) {
	head, headErr := bucket.ReadHead(ctx, s)
	if len(head.Points) > 0 {
		return head, true, nil
	}
	for o, err := range s.List(ctx, bucket.PointsDir) {
		if err != nil {
			return head, false, cmp.Or(headErr, err)
		}
		if _, isPart := bucket.PointOf(o.Name); isPart {
			return head, true, nil
		}
	}
	return head, false, headErr
}

// isForeign reports whether the log is still empty, and the prefix's restore point is one that this cluster does not
// know. It first waits until this node's state is current.
func (p *Packer) isForeign(ctx context.Context, head *bucket.Head) bool {
	// A node that joins or replays has an empty state at first, and would take its own cluster's point for another's.
	err := wait.Poll(ctx, tickInterval/20, func() (bool, error) { return !p.isLogEmpty() || p.Node.Cluster().IsReady, nil })
	if err != nil || !p.isLogEmpty() {
		return false
	}
	state := p.Catalog.View().Bucket
	switch {
	case state.Tokens == "":
		return true
	case head.Token == "", state.Owns(head.Token):
		return false
	case head.Cluster != p.ClusterID:
		return true
	}
	// The head names this cluster, but has a token that this node does not know. Either this node is behind, or its
	// disk is a copy from before the first record. Only a confirmed leader knows that it is not behind.
	c := p.Node.Cluster()
	isNewer := len(head.Points) > 0 && !knowsPoint(&state, numberOf(head.Points[len(head.Points)-1]))
	return isNewer && c.IsLeader && p.Node.CheckLeader(ctx, c.Term) == nil
}

func (p *Packer) explainForeign(head *bucket.Head) string {
	owner := "another cluster"
	if head.Cluster != "" {
		owner = fmt.Sprintf("the cluster %.40s", head.Cluster)
	}
	return fmt.Sprintf("the log is empty, but %s has a restore point of %s, so produces are refused. Check that the right volume is mounted. "+
		"If that cluster's disks are lost, stop this one, move its data_dir aside, and run logd restore -take-over -from %[1]s. "+
		"For a new cluster, choose another prefix", p.Bucket.Store.URL(), owner)
}
