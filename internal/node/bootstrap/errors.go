package bootstrap

import (
	"errors"
	"fmt"
	"strings"
)

// ErrNoPromise is returned by Forget if this node has made no promise.
var ErrNoPromise = errors.New("this node has made no promise to bootstrap a cluster")

// InvalidError reports a malformed promise.
type InvalidError struct{ Reason string }

func (e *InvalidError) Error() string { return "promise: " + e.Reason }

// CorruptError reports a corrupt promise file. The node must not treat it as no promise, since
// that could lead to a second cluster.
type CorruptError struct{ Path, Reason string }

func (e *CorruptError) Error() string {
	return fmt.Sprintf("promise file %s is corrupt: %s. This node was about to bootstrap a cluster and has no records yet: "+
		"move its data_dir aside to make it a new node. If the others wait for it, stop them, run 'logd bootstrap forget' on each, and start them", e.Path, e.Reason)
}

// PromisedError refuses a promise because the node has made another one.
type PromisedError struct{ To Promise }

func (e *PromisedError) Error() string {
	return fmt.Sprintf("already promised to %s; if that cluster never formed, "+
		"stop this node and run: logd bootstrap forget", e.To)
}

// HasStateError refuses a promise because the node is in a cluster.
type HasStateError struct {
	ID      string
	Cluster string // uuid, if known
}

func (e *HasStateError) Error() string {
	return fmt.Sprintf("%s is in a cluster already%s and will not bootstrap another", e.ID, inCluster(e.Cluster))
}

// PeerStateError ends Run because other nodes have state: they are a cluster to join, or the remains of one.
type PeerStateError struct{ Peers []Peer }

func (e *PeerStateError) Error() string {
	var b strings.Builder
	for i, p := range e.Peers {
		if i > 0 {
			b.WriteString(", ")
		}
		b.WriteString(p.ID + inCluster(p.Cluster))
	}
	return fmt.Sprintf("not bootstrapping, since there are nodes with state (%s): this node can only join them; "+
		"if that cluster is permanently lost, stop every node and proxy that remembers it", &b)
}

// ExpectError reports nodes with different values of bootstrap_expect.
type ExpectError struct {
	ID     string // the node with Expect
	Expect int    // that node's bootstrap_expect
	Wanted int    // this node's own number
}

func (e *ExpectError) Error() string {
	return fmt.Sprintf("bootstrap_expect is %d on %s, but %d here: set the same number on all of the first nodes, "+
		"and none on nodes that join later", e.Expect, e.ID, e.Wanted)
}

// TooManyError reports more candidates than expected. Run keeps waiting, since only an operator
// knows which ones are meant.
type TooManyError struct {
	Expect     int
	Candidates []string
}

func (e *TooManyError) Error() string {
	return fmt.Sprintf("bootstrap_expect is %d, but %d nodes without state are here (%s): "+
		"stop the extra nodes, or set bootstrap_expect to %d on all",
		e.Expect, len(e.Candidates), strings.Join(e.Candidates, ", "), len(e.Candidates))
}

// RefusedError reports that a node has refused its promise. An Asker returns it only if the node
// said so; after any other error, the node must be asked again. Run keeps asking after a refusal,
// too, but slowly.
type RefusedError struct {
	Peer string
	Err  error // the peer's reason
}

func (e *RefusedError) Error() string {
	return fmt.Sprintf("%s refused the promise: %v", e.Peer, e.Err)
}
func (e *RefusedError) Unwrap() error { return e.Err }

func inCluster(id string) string {
	if id == "" {
		return ""
	}
	return " (cluster " + id + ")"
}
